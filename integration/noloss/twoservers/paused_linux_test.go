//go:build slow

package twoservers_test

import (
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// The client leaves a paused server. When that continues, it still reads what was published there. The subscription makes
// it write to the old connection, which would cause a reset after a full close.
func TestPausedServerReadsWhatWasPublished(t *testing.T) {
	t.Parallel()
	servers := startServerProcesses(t, "")
	nc := testenv.MustGet[*nats.Conn](t)(nats.Connect(servers[2].URL(), nats.Timeout(testenv.Patience)))
	t.Cleanup(nc.Close)
	witness := listen(t, nc, "numbers", "")
	cl := (&cluster{t: t}).connect(servers[0].URL(), subscriber.Config{PausedWait: -1})
	cl.subscribe("numbers")
	pub := testenv.MustGet[*publisher.Publisher](t)(publisher.From(cl.Subscriber))
	ready := listen(t, nc, "ready", "")
	testenv.Eventually(t, "the witness at the client's server", func() bool {
		return pub.Publish(patient(t), "ready", payload(0, 8)) == nil && len(ready.received()) > 0
	})

	testenv.Must(t, servers[0].Process.Freeze())
	const last = 499
	for n := range last + 1 {
		testenv.Must(t, pub.Publish(patient(t), "numbers", payload(n, 1000)))
	}
	cl.awaitEvent(subscriber.EventResumed, func(e subscriber.Event) bool { return e.Server != servers[0].URL() })
	testenv.Must(t, servers[0].Process.Thaw())
	witness.wantEachOnce(last)
}
