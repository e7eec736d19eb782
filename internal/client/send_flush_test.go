package client

import (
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
