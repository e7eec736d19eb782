package outbox

import (
	"encoding/binary"

	"vigil/broker/internal/mem"
	"vigil/internal/protocol/wire"
)

// Spool stores a publisher's messages once for all queues that lag. Only one goroutine may use it.
//
// A message is a record in a block: its length, the position of the sid, and the MSG or HMSG without the sid. Records never
// change, so queues read them without a lock while the spool appends further ones.
type Spool struct {
	held []*mem.Block // the blocks that Add has used since Release
	// last is the newest block, of which used bytes are filled. The next batch continues there if a queue still needs that
	// block. So many small batches form one Run, and an idle publisher keeps no buffer in memory.
	last mem.WeakBlock
	used int
}

const recordHeader = 4 + 4

// Add stores a message, with or without its headers. The result is valid until Release.
func (s *Spool) Add(op *wire.Op, withHeaders bool) Run {
	block := s.reserve(recordHeader + len(op.Subject) + len(op.Reply) + len(op.Content) + wire.MsgOverhead)
	record := block.Bytes()[s.used:]
	message := wire.AppendMsg(record[recordHeader:recordHeader], op, "", withHeaders)
	sidAt := len("MSG ") + len(op.Subject) + len(" ")
	if message[0] == 'H' {
		sidAt++
	}
	binary.LittleEndian.PutUint32(record, uint32(len(message)))
	binary.LittleEndian.PutUint32(record[4:], uint32(sidAt))
	from := s.used
	s.used += recordHeader + len(message)
	return Run{block: block, from: int32(from), to: int32(s.used), messages: 1}
}

// reserve returns a block with n free bytes after s.used. Blocks begin small, because a publisher may send only one message.
func (s *Spool) reserve(n int) *mem.Block {
	if len(s.held) == 0 {
		block := s.last.Acquire()
		if block == nil {
			return s.addBlock(n)
		}
		s.held = append(s.held, block)
	}
	block := s.held[len(s.held)-1]
	if size := len(block.Bytes()); s.used+n > size {
		return s.addBlock(max(n, min(2*size, mem.ReadBuffer)))
	}
	return block
}

func (s *Spool) addBlock(size int) *mem.Block {
	block := mem.NewBlock(size)
	s.held = append(s.held, block)
	s.last, s.used = block.Weak(), 0
	return block
}

// Release frees the messages that no queue has taken.
func (s *Spool) Release() {
	for _, block := range s.held {
		block.Release()
	}
	clear(s.held)
	s.held = s.held[:0]
}

// Run refers to consecutive messages in a Spool, as output for one subscription.
type Run struct {
	SID      string
	block    *mem.Block
	from, to int32 // the records in block
	messages int32
}

// Len returns the number of bytes that the client receives.
func (r *Run) Len() int { return int(r.to-r.from) + int(r.messages)*(len(r.SID)-recordHeader) }

// Extend adds next to r if it continues r, and reports whether it did.
func (r *Run) Extend(next *Run) bool {
	if r.block != next.block || r.to != next.from || r.SID != next.SID {
		return false
	}
	r.to = next.to
	r.messages += next.messages
	return true
}

// firstLen is like Len, for the first message.
func (r *Run) firstLen() int {
	return int(binary.LittleEndian.Uint32(r.block.Bytes()[r.from:])) + len(r.SID)
}

// moveTo appends as many whole messages to b as its capacity allows, and removes them from r.
func (r *Run) moveTo(b []byte) []byte {
	records := r.block.Bytes()[r.from:r.to]
	for len(records) > 0 {
		size, sidAt := int(binary.LittleEndian.Uint32(records)), binary.LittleEndian.Uint32(records[4:])
		if size+len(r.SID) > cap(b)-len(b) {
			break
		}
		message := records[recordHeader : recordHeader+size]
		b = append(b, message[:sidAt]...)
		b = append(b, r.SID...)
		b = append(b, message[sidAt:]...)
		records = records[recordHeader+size:]
		r.messages--
	}
	r.from = r.to - int32(len(records))
	return b
}
