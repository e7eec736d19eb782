package guard_test

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
	"vigil/internal/testkit/faultproxy"
)

// brokers are the two brokers with which a guarded connection must work.
var brokers = map[string]func(testing.TB, brokertest.Config) *brokertest.Broker{
	"nats-server": func(t testing.TB, cfg brokertest.Config) *brokertest.Broker {
		return startBroker(t, natstest.Config{Config: cfg})
	},
	"vigil": func(t testing.TB, cfg brokertest.Config) *brokertest.Broker { return brokertest.Start(t, cfg) },
}

// checkLoss checks the events after a server has vanished and come back. How soon the loss was detected is checked
// by integration/detection/twoseconds.
func checkLoss(t *testing.T, r *record) {
	t.Helper()
	resumed := r.awaitGap()
	loss := resumed.Loss
	if !loss.Cause.Stale() {
		t.Errorf("the cause is %v", loss)
	}
	if resumed.DeafFrom.After(loss.Evidence.LastHeard) || resumed.DeafTo.Before(loss.At) {
		t.Errorf("the deaf window is %v to %v:\n%v", resumed.DeafFrom, resumed.DeafTo, r)
	}
}

// All packets of a server are dropped. The guard detects it, on an idle connection and while messages arrive. nats.go's
// handlers get the cause, and the subscriptions are restored.
func TestServerVanishes(t *testing.T) {
	t.Parallel()
	testenv.NeedPrivilege(t, faultproxy.CheckDropPackets())
	for name, start := range brokers {
		for activity, messages := range map[string]int{"idle": 0, "receiving": 100} {
			t.Run(name+", "+activity, func(t *testing.T) {
				t.Parallel()
				testServerVanishes(t, start(t, brokertest.Config{DropPackets: true}), messages)
			})
		}
	}
}

// testServerVanishes makes a server vanish right after this number of messages.
func testServerVanishes(t *testing.T, b *brokertest.Broker, messages int) {
	t.Helper()
	told := make(chan error, 9)
	nc, r := connect(t, b.URL(), nats.DisconnectErrHandler(func(_ *nats.Conn, err error) { told <- err }))
	sub, err := nc.SubscribeSync("orders")
	if err != nil {
		t.Fatal(err)
	}
	b.AwaitSubscribers(t, "orders", 1)
	if since, deaf := guard.Status(nc).Deaf(); deaf {
		t.Errorf("deaf since %v", since)
	}
	for range messages {
		b.Publish(t, "orders", []byte("2 pears"))
	}
	b.Crash(t)
	lost := r.awaitNow(connection.EventLost)
	if _, deaf := guard.Status(nc).Deaf(); !deaf {
		t.Error("the health check sees nothing")
	}
	b.Restart(t)
	if err := <-told; !errors.Is(err, lost.Loss) || !errors.Is(err, nats.ErrStaleConnection) {
		t.Errorf("the handler got %v, want %v", err, lost.Loss)
	}
	checkLoss(t, r)
	r.awaitResumed(lost)
	b.AwaitSubscribers(t, "orders", 1)
	b.Publish(t, "orders", []byte("3 apples"))
	for {
		m, err := sub.NextMsg(patience)
		if err != nil {
			t.Fatal(err)
		}
		if string(m.Data) == "3 apples" {
			break
		}
	}
	if since, deaf := guard.Status(nc).Deaf(); deaf {
		t.Errorf("deaf since %v", since)
	}
}
