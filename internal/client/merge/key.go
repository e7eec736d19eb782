package merge

//vigil:pure

import (
	"bytes"
	"hash/maphash"
	"math/bits"
)

// Key is a hash of a message's content. It is valid only within one process.
type Key uint64

// seeds has one seed for each part of a message, so that bytes cannot move from one part to another unnoticed.
var seeds = struct{ subject, reply, header, payload maphash.Seed }{
	maphash.MakeSeed(), maphash.MakeSeed(), maphash.MakeSeed(), maphash.MakeSeed(),
}

// hopHeader is the only header in which two copies differ. Each server sets it in a traced message that it passes on.
const hopHeader = "Nats-Trace-Hop:"

// KeyOf returns the key of a message. header is its header block, or empty. The reply subject is a part of the key:
// otherwise one of two equal requests could be answered twice, and the other one never.
func KeyOf(subject, reply, header, payload []byte) Key {
	sum := maphash.Bytes(seeds.subject, subject) ^ maphash.Bytes(seeds.payload, payload)
	if len(reply) > 0 {
		sum ^= maphash.Bytes(seeds.reply, reply)
	}
	for line := range bytes.Lines(header) {
		if !bytes.HasPrefix(line, []byte(hopHeader)) {
			sum = bits.RotateLeft64(sum, 1) + maphash.Bytes(seeds.header, line)
		}
	}
	return Key(sum)
}
