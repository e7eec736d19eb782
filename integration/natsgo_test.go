package integration_test

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/publisher"
)

// nats.go with a short ping interval works with Vigil's broker: it reconnects after a crash without a FIN, and after a
// kill.
func TestNATSClient(t *testing.T) {
	t.Parallel()
	t.Run("crash", func(t *testing.T) {
		t.Parallel()
		h := rig.NewHost(t, fault.PacketsDropped, lab.Vigil)
		testNATSClient(t, h,
			func() { h.Vanish(t) }, func() { h.ComeBack(t) },
			func(err error) bool { return errors.Is(err, nats.ErrStaleConnection) })
	})
	t.Run("kill", func(t *testing.T) {
		t.Parallel()
		h := rig.NewHost(t, rig.OnLoopback, lab.Vigil)
		testNATSClient(t, h,
			h.Kill, func() { h.Start(t) },
			func(err error) bool { return err != nil && !errors.Is(err, nats.ErrStaleConnection) })
	})
}

func testNATSClient(t *testing.T, h *rig.Host, end, back func(), expected func(error) bool) {
	lost, again := make(chan error, 16), make(chan struct{}, 16)
	nc, err := nats.Connect(h.URL(),
		nats.PingInterval(200*time.Millisecond), nats.MaxPingsOutstanding(25), // 5 s: longer than the pauses of a busy machine
		nats.Timeout(testenv.Patience),
		nats.ReconnectWait(50*time.Millisecond), nats.MaxReconnects(-1),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) { lost <- err }),
		nats.ReconnectHandler(func(*nats.Conn) { again <- struct{}{} }))
	testenv.Must(t, err)
	t.Cleanup(nc.Close)
	got := new(rig.Numbers)
	for pattern, queue := range map[string]string{"numbers": "", "other.*": "group"} {
		_, err = nc.QueueSubscribe(pattern, queue, func(m *nats.Msg) { got.Add(m.Data) })
		testenv.Must(t, err)
	}
	testenv.Must(t, nc.FlushTimeout(testenv.Patience))
	f := rig.StartFeed(t, h, publisher.Config{}, "numbers", 1, 0)
	// Long enough for several of its PINGs, which the broker must answer.
	got.Await(t, 500)
	if len(lost) > 0 {
		t.Fatalf("lost a healthy connection: %v", <-lost)
	}

	end()
	if err := testenv.Await(t, "nats.go reports the loss", lost); !expected(err) {
		t.Errorf("nats.go lost its connection with %v", err)
	}
	f.Events.Await(t, 0, publisher.EventLost)
	back()
	testenv.Await(t, "nats.go reconnects", again)
	f.Events.Await(t, 0, publisher.EventResumed)
	got.Await(t, f.Next()+100)
	got.Await(t, f.Finish(t)-1)
	testenv.Must(t, nc.Publish("other.one", []byte("1000000")))
	got.Await(t, 1000000)
}
