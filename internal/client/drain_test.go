package client

import "testing"

// The next connection drops the request, which must not count as the confirmation of the ack before it.
func TestObsoleteRequestHidesNoAck(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		r.stop()
		r.publish("ack")
		r.send("request", &Receipt{Connection: 1})
		r.restart("new")
		r.client.AwaitWritten(r.t.Context())
		r.client.BeginEnd()
		hasOnlyRequests := r.client.WatchAcks()
		if got := r.client.Status().Unconfirmed.Messages; got != 1 || hasOnlyRequests() {
			r.t.Errorf("%d messages are unconfirmed, want 1; only requests: %v", got, hasOnlyRequests())
		}
		r.flush()
		if hasOnlyRequests = r.client.WatchAcks(); !hasOnlyRequests() {
			r.t.Error("the ack counts as unconfirmed after a PONG")
		}
	})
}
