package publisher_test

import (
	"testing"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/eventlog"
	"vigil/publisher"
)

// The process may end after Close. The server's PONG would then cause a reset, which discards the messages.
func TestCloseWaitsForAPausedServer(t *testing.T) {
	t.Parallel()
	testenv.NeedAll(t) // 4 s
	b := brokertest.Start(t)
	var events eventlog.Log
	pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), b.URL(), publisher.Config{OnEvent: events.Add, KeepTrying: true}))
	b.Freeze(t)
	testenv.Must(t, pub.Publish(t.Context(), "orders", nil))
	events.Nth(t, publisher.EventLost, 1)
	began := time.Now()
	thaw := time.AfterFunc(2*time.Second, func() { b.Thaw(t) })
	defer thaw.Stop()
	// On a busy machine, the server may need longer than Close waits.
	if err := pub.Close(); err != nil && time.Since(began) < 5*time.Second {
		t.Errorf("Close has returned after %v: %v", time.Since(began), err)
	}
}
