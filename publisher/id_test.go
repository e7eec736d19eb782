package publisher

import (
	"strings"
	"testing"

	"github.com/google/uuid"

	"vigil/internal/protocol/wire"
)

// Both functions return a valid header block with a UUID of version 8. All IDs differ, and each is higher than the
// previous one.
func TestIDs(t *testing.T) {
	var p, other ids
	p.init()
	other.init()
	first := string(p.appendBlock(nil)[idOffset:][:len(wire.GeneratedIDForm)])
	last := first
	for n := range 1000 {
		if n == 500 {
			p.count.Add(1<<32 - 600) // the low half overflows soon
		}
		block := p.appendBlock([]byte("front"))[len("front"):]
		want := Header{}
		if n%2 == 1 {
			want["A"] = []string{"b"}
			block = wire.AppendHeader(nil, want)
			block = p.appendLine(block[:len(block)-len("\r\n")])
		} else if len(block) != blockSize {
			t.Fatalf("a block of %d bytes, want %d", len(block), blockSize)
		}
		header, _, err := wire.ParseHeader(block)
		if err != nil {
			t.Fatalf("%q: %v", block, err)
		}
		id := header.Get(idHeader)
		read, err := uuid.Parse(id)
		switch {
		case err != nil || read.String() != id || read.Version() != 8 || read.Variant() != uuid.RFC4122:
			t.Fatalf("%q is no UUID of version 8: %v", id, err)
		case !strings.HasSuffix(id[:lowOffset], "-8000-0000"):
			t.Fatalf("%s lacks the fixed digits", id)
		case id <= last:
			t.Fatalf("%s came behind %s", id, last)
		case header.Get("A") != want.Get("A") || len(header) != 1+len(want):
			t.Fatalf("header %v", header)
		}
		last = id
	}
	if id := string(other.appendBlock(nil)[idOffset:]); strings.HasPrefix(id, first[:lowOffset]) {
		t.Errorf("two publishers have the ids %s and %s", id, first)
	}
}

// BenchmarkID measures the cost of a message ID.
func BenchmarkID(b *testing.B) {
	var p ids
	p.init()
	room := make([]byte, 0, blockSize)
	b.ReportAllocs()
	for b.Loop() {
		room = p.appendBlock(room[:0])
	}
}
