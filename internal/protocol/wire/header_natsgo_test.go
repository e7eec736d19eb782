package wire

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"
)

// If nats.go accepts a block, ParseHeader returns the same headers.
func TestParseHeaderLikeNatsGo(t *testing.T) {
	parts := []string{"A", "b", ":", ": ", " ", "\t", "503", "\xff", "\r", "\n", "\r\n", "\r\nK: v", "\r\n:"}
	random := rand.New(rand.NewPCG(1, 2))
	accepted := 0
	for range 20_000 {
		block := headerVersion
		for range random.IntN(10) {
			block += parts[random.IntN(len(parts))]
		}
		block += "\r\n\r\n"
		want, err := nats.DecodeHeadersMsg([]byte(block))
		if err != nil {
			continue
		}
		accepted++
		delete(want, "Status") // nats.go's form of the first line
		delete(want, "Description")
		got, _, _ := ParseHeader([]byte(block))
		if !maps.EqualFunc(got, want, slices.Equal) {
			t.Fatalf("%q: got %q, want %q", block, got, want)
		}
	}
	if accepted < 1000 {
		t.Errorf("nats.go has accepted only %d blocks", accepted)
	}
}
