package guard_test

import (
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest/natstest"
	"vigil/guard"
	"vigil/internal/testenv"
)

func TestDroppedMessagesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, dialer := startInMemory(t)
		for _, setsHandlerLater := range []bool{false, true} {
			var reports atomic.Int64
			handler := func(*nats.Conn, *nats.Subscription, error) { reports.Add(1) }
			nc, _ := connectWith(t, b.URL(), guard.Config{Heartbeat: quick}, dialer, nats.ErrorHandler(handler))
			if setsHandlerLater {
				nc.SetErrorHandler(handler)
				testenv.Eventually(t, "the guard's handler", func() bool {
					return reflect.ValueOf(nc.ErrorHandler()).Pointer() != reflect.ValueOf(handler).Pointer()
				})
			}
			sub := testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync("orders"))
			testenv.Must(t, sub.SetPendingLimits(10, -1))
			dropped := func() int64 { return guard.Client(nc).Report().Stats.Dropped.Messages }
			for _, want := range []int64{90, 190} {
				for range 100 {
					testenv.Must(t, nc.Publish("orders", nil))
				}
				testenv.Eventually(t, "the count and the report", func() bool { return dropped() == want && reports.Load() == 1 })
			}
			testenv.Must(t, sub.Unsubscribe())
			if n := dropped(); n != 190 {
				t.Errorf("%d dropped messages after Unsubscribe, want 190", n)
			}
			nc.Close()
		}
	})
}

// nats.go keeps its last error, and the guard reads that when the program has replaced the error handler.
func TestRefusalIsCountedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		denied := &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{"orders"}}}
		b, dialer := startInMemory(t, natstest.Config{Server: func(o *server.Options) {
			o.Users = []*server.User{{Username: "a", Password: "b", Permissions: denied}}
		}})
		handler := func(*nats.Conn, *nats.Subscription, error) {}
		nc, _ := connectWith(t, b.URL(), guard.Config{Heartbeat: quick}, dialer, nats.UserInfo("a", "b"), nats.ErrorHandler(handler))
		refusals := func() int64 { return guard.Client(nc).Report().Refusals }
		testenv.Must(t, nc.Publish("orders", nil))
		testenv.Eventually(t, "the refusal", func() bool { return refusals() > 0 })
		for range 2 { // the second round shows that the first one is complete
			nc.SetErrorHandler(handler)
			testenv.Eventually(t, "the guard's handler", func() bool {
				return reflect.ValueOf(nc.ErrorHandler()).Pointer() != reflect.ValueOf(handler).Pointer()
			})
		}
		if n := refusals(); n != 1 {
			t.Errorf("%d refusals, want 1", n)
		}
	})
}
