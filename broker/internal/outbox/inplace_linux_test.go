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

// The client gets all bytes in order, wherever the socket stops. The caller may change a body that it has not lent.
func TestSendWithBody(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	for _, sizes := range []struct{ head, body int }{{20, 1000}, {20, 1 << 20}, {1 << 20, 1000}} {
		s, peer := socketPair(t)
		q := queueOn(s, 64<<20, func(r closing.Reason) { t.Errorf("closed: %v", r) })
		defer q.Discard()
		var want, got []byte
		for i := range 9 {
			isLent := i%3 > 0
			head, body := mem.Get(sizes.head)[:sizes.head], make([]byte, sizes.body)
			_, _ = random.Read(head)
			_, _ = random.Read(body)
			want = slices.Concat(want, head, body, lineEnd)
			q.SendWithBody(head, body, isLent, q.TakeTicket())
			q.Flush()
			if !isLent {
				clear(body)
			}
			if i == 4 { // must not enter the free space of the last head
				want = append(want, "PING\r\n"...)
				q.Send(append(mem.Get(6), "PING\r\n"...))
			}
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
	q.SendWithBody(append(mem.Get(4), "head"...), make([]byte, 16<<10), false, q.TakeTicket())
	if conn.n > 0 || !q.IsEmpty() {
		t.Errorf("%d writes from the queue, and IsEmpty returns %v", conn.n, q.IsEmpty())
	}
}

func TestSendWithBodyAboveMaxPending(t *testing.T) {
	s, _ := socketPair(t)
	isSlow := false
	q := queueOn(s, 1000, func(r closing.Reason) { isSlow = r == closing.SlowPending })
	q.SendWithBody(append(mem.Get(4), "head"...), make([]byte, 1000), false, q.TakeTicket())
	if !isSlow {
		t.Error("the client was not closed as slow")
	}
}

func TestLentPayloadsCountForMaxPending(t *testing.T) {
	s, _ := socketPair(t)
	isSlow := false
	q := queueOn(s, 8<<20, func(r closing.Reason) { isSlow = r == closing.SlowPending })
	body := make([]byte, 1<<20)
	for i := range 20 {
		q.SendWithBody(append(mem.Get(4), "head"...), body, true, q.TakeTicket())
		if i == 5 && q.charged < q.PendingBytes() {
			t.Errorf("%d bytes are queued, but only %d count for the memory budget", q.PendingBytes(), q.charged)
		}
	}
	if !isSlow || q.charged != 0 {
		t.Errorf("closed as slow: %v; %d bytes still count", isSlow, q.charged)
	}
}

// A publisher that waits for space must not continue while the socket has taken only a part of a lent payload.
func TestLentPayloadCountsUntilItIsWritten(t *testing.T) {
	s, peer := socketPair(t)
	q := queueOn(s, 64<<20, nil)
	defer q.Discard()
	const size = 8 << 20
	for range 2 {
		q.SendWithBody(append(mem.Get(4), "head"...), make([]byte, size), true, q.TakeTicket())
	}
	q.lowWater, q.drained = size/2, make(chan struct{})
	for buffer := make([]byte, 1<<20); q.PendingBytes() > size*3/4; q.OnWritable() {
		_, _ = syscall.Read(peer, buffer)
	}
	if q.drained == nil {
		t.Errorf("the queue counts as drained, and has %d bytes", q.PendingBytes())
	}
}
