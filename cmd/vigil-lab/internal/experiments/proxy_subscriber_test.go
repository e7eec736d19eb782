//go:build slow

package experiments

import (
	"strings"
	"testing"

	"vigil/broker/brokertest"
	"vigil/connection"
	"vigil/internal/failover"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/subscriber"
)

// Without a cluster there is no second line. Vigil's subscriber detects the proxy, and does not wait for the dead broker.
func TestSubscriberBehindProxy(t *testing.T) {
	t.Parallel()
	first, second := brokertest.Start(t), brokertest.Start(t)
	proxy := testenv.MustGet[*fault.Proxy](t)(fault.NewProxy(func() (string, error) { return strings.TrimPrefix(first.URL(), "nats://"), nil }))
	defer proxy.Close()
	second.RefuseConnects(t)
	var events eventlog.Log
	cfg := subscriber.Config{OnEvent: events.Add}
	s := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), "nats://"+proxy.Addr()+","+second.URL(), cfg))
	defer s.Close()
	second.Heal(t)
	testenv.Must(t, proxy.Vanish())
	e := events.Nth(t, connection.EventResumed, 1)
	if e.Server != second.URL() {
		t.Errorf("not connected to the other broker: %v", e)
	}
	// This needs a quiet machine. Package client checks the wait in virtual time.
	if took := e.At.Sub(e.Loss.At); testenv.Long() && took >= failover.DefaultPausedWait {
		t.Errorf("the move took %v", took)
	}
}
