package load

//vigil:pure

import "bytes"

// ackCounter is the checker of a publisher's connection, which receives no deliveries. It counts the replies that
// confirm published messages. If reply is empty, it counts nothing.
type ackCounter struct {
	reply   []byte
	counted int64
}

func (r *ackCounter) count() int64 { return r.counted }

// firstByte returns 0, with which no operation begins. So the receiver handles all other operations itself.
func (r *ackCounter) firstByte() byte { return 0 }

func (r *ackCounter) check(b []byte) (n int, err error) {
	for len(r.reply) > 0 && bytes.HasPrefix(b[n:], r.reply) {
		r.counted++
		n += len(r.reply)
	}
	return n, nil
}
