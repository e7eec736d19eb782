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
	for len(header) > 0 { // the guard's module may be built with a Go that lacks bytes.Lines
		line := header
		if end := bytes.IndexByte(header, '\n'); end >= 0 {
			line = header[:end+1]
		}
		header = header[len(line):]
		if !bytes.HasPrefix(line, []byte(hopHeader)) {
			sum = bits.RotateLeft64(sum, 1) + maphash.Bytes(seeds.header, line)
		}
	}
	return Key(sum)
}

// KeyOfParsed is KeyOf for a message whose headers are parsed, as in nats.go. The order of their names is lost there, so
// the keys of the two functions cannot be compared.
func KeyOfParsed(subject, reply string, header map[string][]string, payload []byte) Key {
	sum := maphash.String(seeds.subject, subject) ^ maphash.Bytes(seeds.payload, payload)
	if reply != "" {
		sum ^= maphash.String(seeds.reply, reply)
	}
	for name, values := range header {
		if name == hopHeader[:len(hopHeader)-1] {
			continue
		}
		field := maphash.String(seeds.header, name)
		for _, value := range values {
			// The odd factor ties a value to its name and its position.
			field = bits.RotateLeft64(field*0x9e3779b97f4a7c15, 31) ^ maphash.String(seeds.header, value)
		}
		sum += field
	}
	return Key(sum)
}
