package subscriber

import "testing"

func TestReusedSequenceGetsNoAckOfAnOlderJob(t *testing.T) {
	for stored, want := range map[int64]string{100: "ack", 200: ""} {
		j := jobs{open: make(map[storedID]string)}
		old := storedID{seq: 1, stored: 100}
		j.add(old, "ack")
		overdue := j.markOverdue(old)
		j.add(old, "ack")
		j.add(storedID{seq: 1, stored: stored}, "ack")
		open := j.finish(old)
		if open != want || overdue.ackSubject != want {
			t.Errorf("stored at %d: the ack subjects are %q and %q, want %q", stored, open, overdue.ackSubject, want)
		}
	}
}
