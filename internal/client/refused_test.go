package client

import (
	"testing"
	"testing/synctest"
)

// Two goroutines call Flush at the same time. It is not known which of them had made the refused subscription. Both
// get the error, and no later Flush does.
func TestConcurrentFlushesGetTheError(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		r.peer.conn(0).set(true, false)
		told := make(chan error, 2)
		for range cap(told) {
			go func() { told <- r.client.Flush(r.t.Context()) }()
		}
		synctest.Wait()
		r.peer.conn(0).set(false, false)
		r.peer.conn(0).send(`-ERR 'Permissions Violation for Publish to "s"'` + "\r\nPONG\r\nPONG\r\n")
		for range cap(told) {
			if err := <-told; err == nil {
				t.Error("a Flush says nothing of what was refused")
			}
		}
		if err := r.client.Flush(r.t.Context()); err != nil {
			t.Errorf("told again: %v", err)
		}
	})
}
