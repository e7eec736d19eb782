package takeback

import (
	"math/rand/v2"
	"strings"
	"testing"

	"vigil/internal/protocol/wire"
)

// Payloads look like operations, and each cut of a message is incomplete.
func TestOperationFindsEachEnd(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 2000 {
		payload, reply := []byte(strings.Repeat("PUB a 1\r\n", 200)[:rng.IntN(1500)]), strings.Repeat("7", rng.IntN(3))
		ops := [][]byte{
			wire.AppendPub(nil, "s", reply, payload), wire.AppendHPub(nil, "s", reply, []byte("NATS/1.0\r\n\r\n"), payload),
			[]byte(wire.PingLine), wire.AppendSub(nil, "PUB", "", "12"),
		}
		kind := rng.IntN(len(ops))
		op := ops[kind]
		if length, publishes := Operation(append(op, ops[0]...)); length != len(op) || publishes != (kind < 2) {
			t.Fatalf("%q: %d, %v", op, length, publishes)
		}
		part := op[:rng.IntN(len(op))]
		if length, publishes := Operation(part); length != len(part) || publishes {
			t.Fatalf("%q: %d, %v", part, length, publishes)
		}
	}
}

// FuzzOperation checks that a loop over any input ends, and stays within it.
func FuzzOperation(f *testing.F) {
	for _, seed := range []string{"PUB a 1\r\nx\r\n", "HPUB 123\r\n", "PUB a 99999999999999999999\r\n", "PUB     \n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if length, _ := Operation(data); length > len(data) || length < min(1, len(data)) {
			t.Fatalf("length %d of %d", length, len(data))
		}
	})
}
