package delivery

import "testing"

// A reference needs more memory than a copy of a small message, and it ends the buffer before it.
func TestSmallMessagesUseLittleMemory(t *testing.T) {
	for _, secondSubject := range []string{"shared", "private"} {
		t.Run(secondSubject, func(t *testing.T) {
			r := newLaggingRig()
			l := r.add(t, connectLine+"SUB * 1\r\n")
			r.add(t, connectLine+"SUB shared 1\r\n")
			first, second := addClient(t, r.testAccount, 1, connectLine), addClient(t, r.testAccount, 2, connectLine)
			const queued = 256 << 10
			for l.Out.PendingBytes() < queued {
				first.feed(t, pubOf("shared", 16))
				second.feed(t, pubOf(secondSubject, 16))
			}
			if used := l.Memory.Held() + l.Memory.Shared(); used > 3*queued {
				t.Errorf("a queue of %d bytes uses %d bytes", queued, used)
			}
		})
	}
}

// The blocks of the paused subscriber consist mostly of messages that the busy one has read.
func TestShortQueueFitsSmallBudget(t *testing.T) {
	r := newLaggingRig()
	r.budget.SetLimit(4 << 20)
	paused := r.add(t, connectLine+"SUB rare 1\r\n")
	busy := r.add(t, connectLine+"SUB * 1\r\n")
	publisher := addClient(t, r.testAccount, 1, connectLine+pubOf("rare", 40_000)+pubOf("a", 400_000))
	for range 100 {
		queued := paused.Out.PendingBytes()
		publisher.feed(t, pubOf("rare", 4000)+pubOf("a", 56_000))
		busy.read(busy.Out.PendingBytes() - 400_000)
		if paused.Memory.IsEvicted() {
			t.Fatalf("the subscriber was evicted with a queue of %d bytes", queued)
		}
	}
}
