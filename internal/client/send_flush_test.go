package client

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// AwaitWritten returns when the socket has accepted all messages published before, and at once if there is no
// connection.
func TestWritten(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		r.publish("x")
		r.client.AwaitWritten(r.t.Context())

		r.net.Freeze(address)
		r.publish(strings.Repeat("x", 900_000)) // more than the socket holds
		written := make(chan struct{})
		go func() {
			r.client.AwaitWritten(r.t.Context())
			close(written)
		}()
		synctest.Wait()
		select {
		case <-written:
			t.Error("it was not written yet")
		default:
		}
		r.net.Thaw(address)
		<-written

		r.net.Vanish(address)
		time.Sleep(10 * time.Second)
		r.publish("x")
		r.client.AwaitWritten(r.t.Context())
		r.peer.start()
	})
}

// With Resend, the messages on a stale connection are not lost: the next connection sends them.
func TestSettleWaitsForResend(t *testing.T) {
	bubble(t, Config{Resend: true, KeepUnconfirmed: minKeep}, func(r *rig) {
		r.net.Vanish(address)
		r.publish("1")
		time.AfterFunc(5*time.Second, func() { r.peer.start() })
		if err := r.client.Settle(r.t.Context()); err != nil {
			t.Errorf("Settle: %v", err)
		}
		time.Sleep(10 * time.Second)
		got, err := r.peer.lately() // two dials can succeed at once, and either may win
		if err != nil || !slices.Equal(got, []string{"1"}) {
			t.Errorf("the new connections have sent %q: %v", got, err)
		}
	})
}
