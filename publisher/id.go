package publisher

import (
	"encoding/binary"
	"encoding/hex"
	"sync/atomic"

	"github.com/google/uuid"

	"vigil/internal/client"
	"vigil/internal/protocol/wire"
)

const idHeader = client.IDHeader

// ids makes unique message IDs: UUIDs of version 8 (RFC 9562, section 5.8), in this form:
//
//	hhhhhhhh-rrrr-8rrr-8000-0000llllllll
//
// h and l are the halves of a counter, so a new ID costs one addition and 16 hex digits. r and the first value of h are
// random. The fixed digits must stay: wire.IsGeneratedID uses them to distinguish these IDs from those of the program.
type ids struct {
	block []byte // a header block with an ID; appendBlock replaces the counter in it; fixed after init
	count atomic.Uint64
}

const (
	// blockSize is the length of a header block that has only an ID.
	blockSize = len("NATS/1.0\r\n") + len(idHeader+": ") + len("00000000-0000-0000-0000-000000000000") + len("\r\n\r\n")
	idOffset  = len("NATS/1.0\r\n") + len(idHeader+": ") // start of the ID in that block
	lowOffset = len("hhhhhhhh-rrrr-8rrr-8000-0000")      // start of the counter's low half in an ID
)

func (i *ids) init() {
	id := uuid.New()
	id[6] = id[6]&0x0f | 0x80                 // version 8
	binary.BigEndian.PutUint64(id[8:], 1<<63) // the variant of a UUID, and zeros
	i.count.Store(uint64(binary.BigEndian.Uint32(id[:])) << 32)
	i.block = wire.AppendHeader(nil, Header{idHeader: {id.String()}})
}

// appendBlock appends a complete header block with the next ID.
func (i *ids) appendBlock(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, i.block...)
	var raw [8]byte
	binary.BigEndian.PutUint64(raw[:], i.count.Add(1))
	id := dst[start+idOffset:]
	hex.Encode(id, raw[:4])
	hex.Encode(id[lowOffset:], raw[4:])
	return dst
}

// appendLine appends the header line with the next ID, and the empty line that ends a header block. It adds an ID
// to a block that has other headers.
func (i *ids) appendLine(dst []byte) []byte {
	var buf [blockSize]byte
	return append(dst, i.appendBlock(buf[:0])[len("NATS/1.0\r\n"):]...)
}
