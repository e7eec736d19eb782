//go:build slow

package nofalsealarm_test

import (
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/subscriber"
)

// testDialer closes its sockets at the end of the test. After Close, the guard would keep one for 2 minutes, in case the host returns.
type testDialer struct{ t *testing.T }

func (d testDialer) Dial(network, address string) (net.Conn, error) {
	nc, err := new(net.Dialer).DialContext(d.t.Context(), network, address)
	if err == nil {
		d.t.Cleanup(func() { nc.Close() })
	}
	return nc, err
}

// A full link of 1 Mbit/s must not look like a dead server to nats.go with the guard, whether it receives or publishes
// as fast as it can. If the host then vanishes, the guard still detects it soon.
func TestGuardOverNarrowLink(t *testing.T) {
	t.Parallel()
	length := testenv.Pick(0, 8*time.Second, 10*time.Minute)
	for _, way := range []struct {
		name  string
		to    fault.Direction
		begin func(t *testing.T, nc *nats.Conn)
	}{
		{"receiving", fault.FromHost, func(t *testing.T, nc *nats.Conn) {
			_, err := nc.Subscribe("numbers", func(*nats.Msg) {})
			testenv.Must(t, err)
		}},
		{"publishing", fault.ToHost, func(t *testing.T, nc *nats.Conn) {
			ended := make(chan struct{})
			t.Cleanup(func() { nc.Close(); <-ended })
			go func() { // ends with the connection
				defer close(ended)
				for data := make([]byte, 1000); nc.Publish("upload", data) == nil; {
				}
			}()
		}},
	} {
		t.Run(way.name, func(t *testing.T) {
			t.Parallel()
			rig.Each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
				h := rig.NewFeedingHost(t, mode, broker, "numbers:1000") // every 2 ms: 4 Mbit/s
				host, err := h.Site.Host()
				testenv.Must(t, err)
				var diary rig.EventLog
				nc, err := natsclient.Connect(h.URL(), nats.SetCustomDialer(testDialer{t}), nats.MaxReconnects(-1), guard.Option(guard.Config{OnEvent: diary.Add}))
				testenv.Must(t, err)
				t.Cleanup(nc.Close)
				testenv.Must(t, host.Impair(way.to, fault.Impairment{Rate: 1e6, Queue: 30_000}))
				way.begin(t, nc)
				oldest := time.Duration(0)
				look := time.NewTicker(100 * time.Millisecond)
				defer look.Stop()
				for start := time.Now(); time.Since(start) < length; <-look.C {
					oldest = max(oldest, guard.Status(nc).PongAge)
				}
				testenv.Eventually(t, "a link so full that a PONG takes 1 s", func() bool {
					oldest = max(oldest, guard.Status(nc).PongAge)
					return oldest >= time.Second
				})
				for _, lost := range diary.All(subscriber.EventLost) {
					if lost.Loss.Cause.Stale() { // nats-server may close slow connections, with an error
						t.Errorf("a false alarm: %v", lost)
					}
				}
				for guard.Status(nc).State != connection.StateConnected { // nats-server may have just closed it
					<-look.C
				}
				place := diary.Len()
				gone := h.Vanish(t)
				lost := diary.Await(t, place, subscriber.EventLost)
				took := lost.ReceivedAt.Sub(gone)
				t.Logf("%v without a false alarm, PONGs were awaited for up to %v; the vanished host was detected after %v: %v",
					length, oldest.Round(time.Millisecond), took.Round(time.Millisecond), lost.Loss)
			})
		})
	}
}
