package transport

import (
	"math/rand/v2"
	"testing"

	"vigil/connection"
	"vigil/internal/protocol/wire"
)

// A message counts when the socket has accepted its last byte, wherever the writes are cut.
func TestPublishedCountsWholeMessages(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	op := wire.AppendPub(nil, "s", "", []byte("PING\r\nPUB a 0\r\n\r\n"))
	for range 500 {
		var p published
		var data []byte
		var beforePing connection.Tally
		for range 10 {
			data = append(data, op...)
		}
		p.expectPing(&beforePing)
		for offset := 0; offset < len(data); {
			n := min(rng.IntN(3*len(op)), len(data)-offset)
			p.addLocked(data[offset:], n, int64(offset))
			offset += n
			if got := p.unconfirmed(); got.Messages != int64(offset/len(op)) {
				t.Fatalf("%v after %d bytes, in messages of %d", got, offset, len(op))
			}
		}
		last := append([]byte(wire.PingLine), op...)
		p.addLocked(last, len(last), int64(len(data)))
		p.confirm(&beforePing)
		if got := p.unconfirmed(); got != (connection.Tally{Messages: 1, Bytes: int64(len(op))}) {
			t.Fatalf("%v unconfirmed, want the one after the PING", got)
		}
	}
}
