package outbox

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
	"vigil/internal/protocol/wire"
)

// share sends one message to the queues. The sid is the queue's index.
func share(spool *Spool, payload string, queues ...*outboxRig) {
	op := wire.Op{Subject: []byte("a"), SizeText: []byte(strconv.Itoa(len(payload))), Content: []byte(payload + "\r\n")}
	run := spool.Add(&op, false)
	for i, q := range queues {
		run.SID = strconv.Itoa(i)
		q.SendRuns(nil, []Run{run}, q.TakeTicket())
	}
	spool.Release()
}

// Queues read and free blocks while the publisher appends to them.
func TestRunsWithConcurrentWriters(t *testing.T) {
	budget := mem.NewBudget(-1, nil)
	queues := make([]*outboxRig, 4)
	for i := range queues {
		q := newOutboxRig(i%2 == 0, -1, 64<<20)
		q.stream.moody, q.account = true, new(mem.Account)
		q.account.Join(budget)
		queues[i] = q
	}
	var spool Spool
	var want strings.Builder
	var closer sync.WaitGroup
	for i := range 2000 {
		payload := strconv.Itoa(i) + strings.Repeat("x", i%700)
		share(&spool, payload, queues...)
		fmt.Fprintf(&want, "MSG a # %d\r\n%s\r\n", len(payload), payload)
		if i == 1000 {
			closer.Go(func() { queues[0].Discard() })
		}
	}
	closer.Wait()
	for i, q := range queues {
		<-q.Finish()
		q.writers.Wait()
		if i > 0 && q.stream.text() != strings.ReplaceAll(want.String(), "#", strconv.Itoa(i)) {
			t.Errorf("queue %d has written other bytes", i)
		}
	}
	if held, _ := budget.TakePeak(); held != 0 || spool.last.Acquire() != nil {
		t.Errorf("a block is still in use; %d bytes are counted", held)
	}
}

func TestPingOvertakesRuns(t *testing.T) {
	q := newOutboxRig(true, 3, 1000)
	var spool Spool
	share(&spool, "x", q)
	share(&spool, "y", q)
	q.SendFirst(append(mem.Get(1), wire.PingLine...))
	q.put(wire.PongLine)
	q.stream.allow(1000)
	if got, want := q.stream.text(), "MSG a 0 1\r\nx\r\nPING\r\nMSG a 0 1\r\ny\r\nPONG\r\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRunsCountTowardsMaxPending(t *testing.T) {
	q := newOutboxRig(true, 0, 10*len("MSG a 0 1\r\nx\r\n"))
	var spool Spool
	for range 10 {
		share(&spool, "x", q)
	}
	if q.RefusesOutput() {
		t.Fatal("closed at the limit")
	}
	share(&spool, "x", q)
	if !q.RefusesOutput() || <-q.ended != closing.SlowPending {
		t.Error("not closed as a slow consumer above the limit")
	}
}
