package client

import (
	"bytes"
	"fmt"
	"testing"

	"vigil/connection"
)

func queued(q *outQueue) string {
	var b bytes.Buffer
	for _, c := range q.chunks {
		b.Write(c.buf)
	}
	return b.String()
}

func TestOutQueue(t *testing.T) {
	var q outQueue
	q.addPing(nil)
	q.addMessage(100, "a", "", nil, []byte("hi"))
	q.addPing(nil)
	q.addMessage(100, "b", "r", []byte("NATS/1.0\r\n\r\n"), []byte("x"))
	const all = "PING\r\nPUB a 2\r\nhi\r\nPING\r\nHPUB b r 12 13\r\nNATS/1.0\r\n\r\nx\r\n"
	if got := queued(&q); got != all || q.size != len(all) || q.tally.Messages != 2 {
		t.Fatalf("queue %q, %d bytes, %v", got, q.size, q.tally)
	}
	if pings := q.removePings(); len(pings) != 2 {
		t.Errorf("%d PINGs dropped", len(pings))
	}
	const kept = "PUB a 2\r\nhi\r\nHPUB b r 12 13\r\nNATS/1.0\r\n\r\nx\r\n"
	if got := queued(&q); got != kept || q.size != len(kept) || q.tally != (connection.Tally{Messages: 2, Bytes: int64(len(kept))}) {
		t.Errorf("kept %q, %d bytes, %v", got, q.size, q.tally)
	}
	c := q.pop()
	if q.pop() != nil || q.size != 0 || q.tally != (connection.Tally{}) {
		t.Errorf("after pop: %d bytes, %v", q.size, q.tally)
	}
	q.addMessage(100, "c", "", nil, nil)
	q.pushFront(c)
	if got := queued(&q); got != kept+"PUB c 0\r\n\r\n" || q.tally.Messages != 3 {
		t.Errorf("after push: %q, %v", got, q.tally)
	}
	q.chunks, q.size, q.tally = nil, 0, connection.Tally{}
	q.addPing(nil)
	if q.removePings(); len(q.chunks) != 0 || q.size != 0 {
		t.Errorf("a chunk without messages stays: %d bytes", q.size)
	}
}

func TestOutQueueCutsChunksBetweenOperations(t *testing.T) {
	var q outQueue
	for range 100 {
		q.addMessage(10_100, "s", "", nil, make([]byte, 10_000))
	}
	q.addMessage(chunkSize*3, "s", "", nil, make([]byte, chunkSize*3-100))
	for i, c := range q.chunks {
		if large := i == len(q.chunks)-1; len(c.buf) > chunkSize && !large {
			t.Errorf("chunk %d has %d bytes", i, len(c.buf))
		}
		if !bytes.HasPrefix(c.buf, []byte("PUB s ")) {
			t.Errorf("chunk %d begins with %.10q", i, c.buf)
		}
	}
}

// A queue that is filled and written in turn allocates no memory.
func TestWrittenChunksAreReused(t *testing.T) {
	var q outQueue
	payload := make([]byte, 1000)
	fill := func() {
		for len(q.chunks) == 0 || q.size+1100 <= DefaultOutBuffer {
			q.addMessage(1100, "s", "", nil, payload)
		}
	}
	turn := func() {
		fill()
		current := q.pop()
		fill()
		q.recycle(current)
		for c := q.pop(); c != nil; c = q.pop() {
			q.recycle(c)
		}
	}
	for range 2 * maxFreeChunks { // until every chunk has its size
		turn()
	}
	if n := testing.AllocsPerRun(10, turn); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// A publisher that waits for space is woken when the queue is empty, or earlier.
func TestShouldWakePublishers(t *testing.T) {
	for _, tc := range []struct {
		queued, limit, size int
		want                bool
	}{
		{0, 0, 0, true},
		{0, 0, 1, true},
		{DefaultOutBuffer / 2, 0, DefaultOutBuffer, true},
		{DefaultOutBuffer/2 + 1, 0, DefaultOutBuffer, false},
		{DefaultOutBuffer - 2*minBytesPerPing, minBytesPerPing, DefaultOutBuffer, true},
		{DefaultOutBuffer - 2*minBytesPerPing + 1, minBytesPerPing, DefaultOutBuffer, false},
		{16*DefaultOutBuffer - 2*chunkSize, 0, 16 * DefaultOutBuffer, true},
	} {
		q := outQueue{size: tc.queued, limit: tc.limit}
		if got := q.shouldWakePublishers(tc.size); got != tc.want {
			t.Errorf("%d of %d bytes queued, chunks of %d: wake publishers: %v", tc.queued, tc.size, tc.limit, got)
		}
	}
}

func TestFilterAtEveryOffset(t *testing.T) {
	const first, sub, second = "PUB a 2\r\nhi\r\n", "SUB a 1\r\n", "PUB b 0\r\n\r\n"
	const all = first + sub + second
	for written := range len(all) + 1 {
		c := &chunk{buf: []byte(all)}
		c.keepUnwritten(written)
		want := first + second
		switch {
		case written == len(all):
			want = ""
		case written >= len(first):
			want = second
		}
		if string(c.buf) != want {
			t.Errorf("%d bytes written: kept %q, want %q", written, c.buf, want)
		}
	}
}

// FuzzFilter: whatever part of a chunk was written, exactly the messages whose last byte was not written are kept.
func FuzzFilter(f *testing.F) {
	f.Add([]byte{0, 1, 2, 3, 4}, 7)
	f.Add([]byte{1, 1, 1}, 0)
	f.Fuzz(func(t *testing.T, script []byte, written int) {
		script = script[:min(len(script), 64)] // the account below is quadratic
		var q outQueue
		type span struct {
			end     int
			message bool
			text    string
		}
		var ops []span
		for i, b := range script {
			if len(q.chunks) > 1 {
				return
			}
			before := q.size
			switch b % 3 {
			case 0:
				q.addMessage(100, "s", "", nil, bytes.Repeat([]byte("PING\r\n"), int(b)))
			case 1:
				q.addMessage(100, "s", "r", []byte("NATS/1.0\r\n\r\n"), fmt.Append(nil, i))
			case 2:
				q.addPing(nil)
			}
			ops = append(ops, span{q.size, b%3 < 2, queued(&q)[before:]})
		}
		c := q.pop()
		if c == nil {
			return
		}
		var want string
		var messages int64
		for _, op := range ops {
			if op.message && op.end > written {
				want += op.text
				messages++
			}
		}
		if got := c.countUnwritten(written); got != (connection.Tally{Messages: messages, Bytes: int64(len(want))}) {
			t.Errorf("%v behind %d bytes, want %q", got, written, want)
		}
		c.keepUnwritten(written)
		if string(c.buf) != want || c.tally != (connection.Tally{Messages: messages, Bytes: int64(len(want))}) {
			t.Errorf("kept %q with %v, want %q", c.buf, c.tally, want)
		}
	})
}
