package outbox

import (
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
	"vigil/internal/failover"
)

// If a connection has taken all queued output and then stalls again, it gets the whole
// deadline again, and no more.
func TestOutboxSecondStall(t *testing.T) {
	bothForms(t, func(t *testing.T, calls bool) {
		r := newOutboxRig(calls, 0, 1000)
		for range 3 {
			r.put("taken in the end")
			time.Sleep(r.deadline - time.Second)
			r.stream.allow(len("taken in the end"))
			synctest.Wait()
			if !r.empty() {
				t.Fatal("the backlog is not taken")
			}
		}
		time.Sleep(500 * time.Millisecond)
		stalls := time.Now()
		r.put("stalls")
		r.endsAs(t, closing.SlowDeadline)
		if took := time.Since(stalls); took != r.deadline {
			t.Errorf("ended after %v, want %v", took, r.deadline)
		}
	})
}

// The write deadline applies only while output is queued. A later message that need not
// wait is written.
func TestWriteDeadlineEndsWithTheBacklog(t *testing.T) {
	bothForms(t, func(t *testing.T, calls bool) {
		r := newOutboxRig(calls, 0, 1000)
		r.put("queued")
		time.Sleep(r.deadline / 2)
		r.stream.allow(100)
		time.Sleep(2 * r.deadline)
		r.put(", later")
		synctest.Wait()
		if len(r.ended) > 0 {
			t.Fatalf("ended as %q", <-r.ended)
		}
		if got := r.stream.text(); got != "queued, later" {
			t.Errorf("got %q", got)
		}
	})
}

// Output that is queued during a stall does not extend the deadline.
func TestOutboxStallUnderTraffic(t *testing.T) {
	bothForms(t, func(t *testing.T, calls bool) {
		r := newOutboxRig(calls, 5, 1000)
		r.put("taken")
		stalls := time.Now()
		for range 9 {
			r.put("stalls")
			time.Sleep(time.Second)
		}
		r.endsAs(t, closing.SlowDeadline)
		if took := time.Since(stalls); took != r.deadline {
			t.Errorf("ended after %v, want %v", took, r.deadline)
		}
	})
}

// If the broker's process does not run until long after the deadline, for example on a
// suspended machine, the connection gets another deadline, but only once.
func TestOutboxDeadlinePassesInAStandstill(t *testing.T) {
	bothForms(t, func(t *testing.T, calls bool) {
		r := newOutboxRig(calls, 0, 1000)
		r.put("stalls")
		synctest.Wait()
		r.mu.Lock()
		r.deadlineTimer.Stop()
		r.mu.Unlock()
		time.Sleep(r.deadline + 2*maxTimerDelay)
		r.checkDeadline() // called that late
		r.mu.Lock()
		if r.phase == closed {
			t.Error("closed although the broker's process did not run")
		}
		r.deadlineTimer.Stop()
		r.mu.Unlock()
		time.Sleep(r.deadline + 2*maxTimerDelay)
		again := time.Now()
		r.checkDeadline()
		r.endsAs(t, closing.SlowDeadline)
		if took := time.Since(again); took != 0 {
			t.Errorf("closed %v after the second pause, although nothing was written in between", took)
		}
	})
}

// The deadline passes when everything is written, but the writer goroutine has not yet
// seen that the queue is empty. It then writes new output, for which the deadline
// applies, too.
func TestOutboxStallOfAWriterAboutToEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newOutboxRig(false, 0, 1000)
		var writer func()
		r.stream.spawn = func(f func()) { writer = f } // the test acts as the writer for a while
		r.put("hello")
		time.Sleep(r.deadline - time.Second)
		r.stream.allow(len("hello"))
		b, ok := r.next()
		if !ok {
			t.Fatal("nothing waits to be written")
		}
		n, err := r.stream.write(b)
		if err != nil {
			t.Fatal(err)
		}
		r.wrote(n)
		time.Sleep(2 * time.Second) // the deadline of "hello" passes
		stalls := time.Now()
		r.put("more")
		r.writers.Go(writer)
		r.endsAs(t, closing.SlowDeadline)
		if took := time.Since(stalls); took < r.deadline || took > 2*r.deadline {
			t.Errorf("ended after %v, want %v, or twice that", took, r.deadline)
		}
	})
}

// endsAs waits until the outbox and its writer have ended.
func (r *outboxRig) endsAs(t *testing.T, want closing.Reason) {
	t.Helper()
	select {
	case got := <-r.ended:
		if got != want {
			t.Errorf("ended as %q, want %q", got, want)
		}
	case <-time.After(10 * r.deadline):
		t.Errorf("not ended after %v", 10*r.deadline)
		r.Discard()
		_ = r.stream.close()
	}
	r.writers.Wait()
}

// slowNetwork is a full socket whose TCP still sends data, until a time.
type slowNetwork struct{ until time.Time }

func (slowNetwork) TryWrite([]byte) (int, error) { return 0, nil }
func (slowNetwork) CallWritable(bool)            {}
func (n slowNetwork) TCP() failover.TCP {
	return failover.TCP{Known: true, Unsent: 1000, Unacked: 1, SinceAck: max(0, time.Since(n.until))}
}

// The write deadline counts from the last acknowledgement, even if the socket takes no output for longer.
func TestWriteDeadlineOnSlowNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, ended := slowNetwork{time.Now().Add(25 * time.Second)}, make(chan closing.Reason, 1)
		var q Queue
		q.Init(network, Options{MaxPending: 1 << 20, WriteDeadline: 10 * time.Second, OnClose: func(r closing.Reason) { ended <- r }})
		q.Send(append(mem.Get(mem.MinBuffer), "waits"...))
		reason := <-ended
		if took := time.Since(network.until); reason != closing.SlowDeadline || took != 10*time.Second {
			t.Errorf("ended as %q, %v after the last acknowledgement", reason, took)
		}
	})
}

// fullBuffer is a socket whose client reads nothing. There is data about its TCP until a time.
type fullBuffer struct{ slowNetwork }

func (b fullBuffer) TCP() failover.TCP { return failover.TCP{Known: !time.Now().After(b.until)} }

func TestWriteDeadlineOfBusyClient(t *testing.T) {
	for _, c := range []struct {
		name                   string
		excusesBusy, mayBeBusy bool
		later                  int // bytes that follow after 5.5 s
		want                   time.Duration
	}{
		{"its library reads during a job", true, false, 1, 10 * time.Second},
		{"the deadline is explicit", false, true, 1, 10 * time.Second},
		{"the deadline begins at the limit", true, true, busyBacklog, 15 * time.Second},
		{"below it, only without data about TCP", true, true, busyBacklog - 100, 70 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			begun, ended := time.Now(), make(chan closing.Reason, 1)
			var q Queue
			q.Init(fullBuffer{slowNetwork{begun.Add(time.Minute)}}, Options{
				MaxPending: 64 << 20, WriteDeadline: 10 * time.Second, ExcusesBusy: c.excusesBusy, OnClose: func(r closing.Reason) { ended <- r },
			})
			if c.mayBeBusy {
				q.MarkMayBeBusy()
			}
			q.Send(append(mem.Get(mem.MinBuffer), "waits"...))
			time.Sleep(5500 * time.Millisecond)
			q.Send(mem.Get(c.later)[:c.later])
			reason := <-ended
			if took := time.Since(begun); reason != closing.SlowDeadline || took != c.want {
				t.Errorf("%s: ended as %q after %v, want %v", c.name, reason, took, c.want)
			}
			if isEarly := c.later < busyBacklog; q.FailedEarly() != isEarly {
				t.Errorf("%s: FailedEarly is %t", c.name, q.FailedEarly())
			}
		})
	}
}
