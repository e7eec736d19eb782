//go:build slow

package nofalsealarm_test

import (
	"context"
	"crypto/tls"
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
	"vigil/publisher"
	"vigil/subscriber"
)

// serverPause is long enough for a client to detect a stale connection.
const serverPause = 3 * time.Second

// A broker's process is stopped for a while. Its clients detect that their connections are stale, and keep them. So no
// message is missed, and each arrives once and in order.
func TestServerPauseCostsNoMessage(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue(rig.SecureName))
	brokers := map[string]*tls.Config{lab.Vigil: nil, lab.NATSServer: nil,
		strings.Join([]string{rig.SecureBroker, cert, key}, "\n"): {RootCAs: ca.Pool(), ServerName: rig.SecureName}}
	for broker, trust := range brokers {
		name, _, _ := strings.Cut(broker, "\n")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := rig.NewHost(t, rig.OnLoopback, broker)
			l := rig.Listen(t, h, subscriber.Config{TLS: trust})
			all := map[string]*rig.Numbers{"plain": l.Collect(t, "numbers", ""), "queue group": l.Collect(t, "numbers", "workers")}
			f := rig.StartFeed(t, h, publisher.Config{TLS: trust}, "numbers", 1, 0)
			all["plain"].Await(t, 100)
			rig.Freeze(t, h)
			l.Events.Await(t, 0, subscriber.EventLost)
			time.Sleep(serverPause / 2) // the fault continues after its detection
			testenv.Must(t, h.Proc.Thaw())
			if e := l.Events.Await(t, 0, subscriber.EventResumed); e.Deaf() != 0 {
				t.Errorf("event %v", e.Event)
			}
			total := f.Finish(t)
			for kind, n := range all {
				n.Await(t, total-1)
				for i, k := range n.List(t) {
					if i != k {
						t.Fatalf("%s: number %d arrived as message %d of %d", kind, k, i, total)
					}
				}
			}
		})
	}
}

// The same for a subscriber that reads a stream.
func TestReplayOverAServerPause(t *testing.T) {
	testenv.NeedSignals(t)
	t.Parallel()
	h := rig.NewStore(t, rig.OnLoopback)
	l := rig.Listen(t, h, subscriber.Config{})
	messages, err := l.Subscribe(lab.Subject, subscriber.Replay())
	testenv.Must(t, err)
	pub, err := publisher.Connect(t.Context(), h.URL(), publisher.Config{KeepTrying: true})
	testenv.Must(t, err)
	defer pub.Close()
	const all = 600
	go func() { // ends with the last number; the loop waits for it
		for n := range all {
			if err := pub.Publish(context.Background(), lab.Subject, []byte(strconv.Itoa(n))); err != nil {
				t.Errorf("publish: %v", err)
				return
			}
			if n == all/3 {
				_ = h.Proc.Pause(serverPause)
			}
			time.Sleep(time.Millisecond) // paces the load
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	next := 0
	for m, err := range messages.Messages(ctx) {
		testenv.Must(t, err)
		if string(m.Data) != strconv.Itoa(next) {
			t.Fatalf("got %s, want %d\n%v", m.Data, next, &l.Events)
		}
		if next++; next == all {
			return
		}
	}
	t.Errorf("the loop ended after %d messages", next)
}
