package outbox

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
)

func queueOn(conn Conn, maxPending int, onClose func(closing.Reason)) *Queue {
	q := new(Queue)
	q.Init(conn, Options{MaxPending: maxPending, WriteDeadline: time.Hour, OnClose: onClose})
	return q
}

// The client gets all bytes in order, wherever the socket stops. The caller may change the body afterwards.
func TestSendWithBody(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	for _, sizes := range []struct{ head, body int }{{20, 1000}, {20, 1 << 20}, {1 << 20, 1000}} {
		s, peer := socketPair(t)
		q := queueOn(s, 64<<20, func(r closing.Reason) { t.Errorf("closed: %v", r) })
		defer q.Discard()
		var want, got []byte
		for range 3 {
			head, body := mem.Get(sizes.head)[:sizes.head], make([]byte, sizes.body)
			_, _ = random.Read(head)
			_, _ = random.Read(body)
			want = slices.Concat(want, head, body, lineEnd)
			q.SendWithBody(head, body, q.TakeTicket())
			q.Flush()
			clear(body)
		}
		for buffer := make([]byte, 1<<20); ; q.OnWritable() {
			n, _ := syscall.Read(peer, buffer)
			if n <= 0 {
				break
			}
			got = append(got, buffer[:n]...)
		}
		if !bytes.Equal(got, want) || !q.IsEmpty() || q.HasTickets() {
			t.Errorf("%+v: the peer has read %d bytes, want %d; or other bytes, or the queue is still in use", sizes, len(got), len(want))
		}
	}
}

// queuedWrites counts the writes of queued buffers.
type queuedWrites struct {
	*plainSocket
	n int
}

func (c *queuedWrites) TryWrite(p []byte) (int, error) {
	c.n++
	return c.Write(p)
}

func TestSendWithBodyCopiesNothingThatTheSocketTakes(t *testing.T) {
	s, _ := socketPair(t)
	conn := &queuedWrites{plainSocket: s}
	q := queueOn(conn, 64<<20, nil)
	q.SendWithBody(append(mem.Get(4), "head"...), make([]byte, 16<<10), q.TakeTicket())
	if conn.n > 0 || !q.IsEmpty() {
		t.Errorf("%d writes from the queue, and IsEmpty returns %v", conn.n, q.IsEmpty())
	}
}

func TestSendWithBodyAboveMaxPending(t *testing.T) {
	s, _ := socketPair(t)
	isSlow := false
	q := queueOn(s, 1000, func(r closing.Reason) { isSlow = r == closing.SlowPending })
	q.SendWithBody(append(mem.Get(4), "head"...), make([]byte, 1000), q.TakeTicket())
	if !isSlow {
		t.Error("the client was not closed as slow")
	}
}
