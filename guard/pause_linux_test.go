package guard_test

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sys/unix"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/client/lines"
	"vigil/internal/testenv"
)

// These tests need the kernel's acknowledgements, so they run in real time.

type dialClock struct{ last atomic.Pointer[time.Time] }

func (d *dialClock) Dial(network, address string) (net.Conn, error) {
	d.last.Store(new(time.Now()))
	return net.Dial(network, address)
}

// The program publishes more than the sockets and the reconnect buffer take. All of it arrives, and the server gets one
// attempt at a time.
func TestSetPausedWaitKeepsTheOnlyServer(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	for name, hasTLS := range map[string]bool{"plain": false, "TLS": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startBroker(t, natstest.Config{Config: brokertest.Config{TLS: hasTLS}})
			var dials dialClock
			options := []nats.Option{nats.SetCustomDialer(&dials)}
			if hasTLS {
				options = append(options, trusting(b))
			}
			nc, r := connectWith(t, b.URL(), guard.Config{PausedWait: time.Hour}, options...)
			sub := testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync("orders"))
			testenv.Must(t, nc.FlushTimeout(patience))
			b.Freeze(t)
			lost := r.awaitNow(connection.EventLost)
			const count = 200
			go func() { // ends at the latest when nc is closed
				for range count {
					_ = nc.Publish("orders", make([]byte, 64<<10)) // the count below finds a failure
				}
			}()
			// A dial that a busy machine delays is rightly repeated, so package search counts the attempts in virtual time.
			isAlone := testenv.PollFor(50*time.Second, func() bool { // the blocked write times out after a minute
				last := *dials.last.Load()
				return last.After(lost.At) && time.Since(last) > 8*time.Second // twice the slow pace
			})
			if !isAlone {
				t.Error("each attempt is soon followed by another")
			}
			time.Sleep(time.Until(lost.At.Add(lines.MaxSearch + time.Second))) // the least length of the fault
			b.Thaw(t)
			for range count {
				testenv.MustGet[*nats.Msg](t)(sub.NextMsg(patience))
			}
			if nc.Stats().Reconnects > 0 {
				t.Errorf("the connection was replaced:\n%v", r)
			}
		})
	}
}

// The kit's Crash looks like a pause, until Restart resets the connection.
func TestResetEndsPausedWait(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	b := startBroker(t)
	_, r := connectWith(t, b.URL(), guard.Config{PausedWait: time.Hour}, nats.ReconnectWait(time.Millisecond))
	r.await(connection.EventConnected, 1)
	b.Crash(t)
	r.await(connection.EventRetrying, 1)
	b.Restart(t)
	r.await(connection.EventResumed, 1)
}

// All PINGs are acknowledged before the machine fails, so only keep-alives can show that.
func TestPowerLossEndsPausedWait(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	url, paused := startPausingServer(t, nil)
	other := startBroker(t)
	noKeepAlive := nats.SetCustomDialer(&net.Dialer{KeepAlive: -1})
	_, r := connectWith(t, url+","+other.URL(), guard.Config{PausedWait: time.Hour}, nats.DontRandomize(), noKeepAlive)
	c := testenv.Await(t, "the login", paused).(*net.TCPConn)
	defer c.Close()
	r.await(connection.EventLost, 1)
	time.Sleep(time.Second / 2) // the length of the pause
	raw, err := c.SyscallConn()
	testenv.Must(t, err)
	testenv.Must(t, raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MINTTL, 255) // the socket drops all packets
	}))
	testenv.Must(t, err)
	r.awaitMove(url)
}

func TestPingsOfNATSOutlastPausedWait(t *testing.T) {
	for wait, want := range map[time.Duration]int{0: 2, time.Minute: 2, 10 * time.Minute: 6} {
		o := nats.GetDefaultOptions()
		testenv.Must(t, guard.Option(guard.Config{PausedWait: wait})(&o))
		if o.MaxPingsOut != want {
			t.Errorf("PausedWait %v: MaxPingsOut is %d, want %d", wait, o.MaxPingsOut, want)
		}
	}
}
