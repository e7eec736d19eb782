package guard_test

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sys/unix"

	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/failover/lines"
	"vigil/internal/testenv"
)

// These tests need the kernel's acknowledgements, so they run in real time.

type dialLog struct {
	count atomic.Int64
	last  atomic.Pointer[time.Time]
}

func (d *dialLog) Dial(network, address string) (net.Conn, error) {
	d.count.Add(1)
	d.last.Store(new(time.Now()))
	return net.Dial(network, address)
}

// checkOneAtATime watches the attempts that follow a loss, for longer than lines.MaxSearch.
func (d *dialLog) checkOneAtATime(t *testing.T, lostAt time.Time) {
	t.Helper()
	wasAlone := false
	polled, longestGap := lostAt, time.Duration(0)
	testenv.PollFor(50*time.Second, func() bool { // a blocked write times out after a minute
		now, last := time.Now(), *d.last.Load()
		polled, longestGap = now, max(longestGap, now.Sub(polled))
		wasAlone = wasAlone || last.After(lostAt) && now.Sub(last) > 8*time.Second // twice the slow pace
		return wasAlone && now.Sub(lostAt) > lines.MaxSearch+time.Second
	})
	if !wasAlone {
		t.Error("each attempt is soon followed by another")
	}
	got, limit := d.count.Load(), 1+int64(time.Since(lostAt)/lines.MaxSearch)
	hasStalled := longestGap > 70*time.Millisecond // a dial that is late for this reason is rightly repeated
	if got > limit && (!hasStalled || testenv.Long()) {
		t.Errorf("%d attempts, want at most %d", got, limit)
	}
}

// The program publishes more than the sockets and the reconnect buffer take. All of it arrives, and the server gets one
// attempt at a time.
func TestSetPausedWaitKeepsTheOnlyServer(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	for name, hasTLS := range map[string]bool{"plain": false, "TLS": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startBroker(t, natstest.Config{TLS: hasTLS})
			var dials dialLog
			options := []nats.Option{nats.SetCustomDialer(&dials)}
			if hasTLS {
				options = append(options, trusting(b))
			}
			nc, r := connectWith(t, b.URL(), guard.Config{PausedWait: time.Hour}, options...)
			sub := testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync("orders"))
			testenv.Must(t, nc.FlushTimeout(patience))
			b.Freeze(t)
			dials.count.Store(0)
			lost := r.awaitNow(connection.EventLost)
			const count = 200
			go func() { // ends at the latest when nc is closed
				for range count {
					_ = nc.Publish("orders", make([]byte, 64<<10)) // the count below finds a failure
				}
			}()
			dials.checkOneAtATime(t, lost.At)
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
