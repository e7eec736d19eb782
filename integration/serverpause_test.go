package integration_test

import (
	"context"
	"crypto/tls"
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/pki"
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
	cert, key := ca.Write(ca.Issue(secureName))
	brokers := map[string]*tls.Config{lab.Vigil: nil, lab.NATSServer: nil,
		strings.Join([]string{secureBroker, cert, key}, "\n"): {RootCAs: ca.Pool(), ServerName: secureName}}
	for broker, trust := range brokers {
		name, _, _ := strings.Cut(broker, "\n")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t, onLoopback, broker)
			l := listen(t, h, subscriber.Config{TLS: trust})
			all := map[string]*numbers{"plain": l.collect(t, "numbers", ""), "queue group": l.collect(t, "numbers", "workers")}
			f := startFeed(t, h, publisher.Config{TLS: trust}, "numbers", 1, 0)
			all["plain"].await(t, 100)
			freeze(t, h)
			l.events.await(t, 0, subscriber.EventLost)
			time.Sleep(serverPause / 2) // the fault continues after its detection
			testenv.Must(t, h.proc.Thaw())
			if e := l.events.await(t, 0, subscriber.EventResumed); e.Deaf() != 0 {
				t.Errorf("event %v", e.Event)
			}
			total := f.finish(t)
			for kind, n := range all {
				n.await(t, total-1)
				for i, k := range n.list(t) {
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
	testenv.NeedAll(t)
	t.Parallel()
	h := newStore(t, onLoopback)
	l := listen(t, h, subscriber.Config{})
	messages, err := l.Subscribe(lab.Subject, subscriber.Replay())
	testenv.Must(t, err)
	pub, err := publisher.Connect(t.Context(), h.url(), publisher.Config{KeepTrying: true})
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
				_ = h.proc.Pause(serverPause)
			}
			time.Sleep(time.Millisecond) // paces the load
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	next := 0
	for m, err := range messages.Messages(ctx) {
		testenv.Must(t, err)
		if string(m.Data) != strconv.Itoa(next) {
			t.Fatalf("got %s, want %d\n%v", m.Data, next, &l.events)
		}
		if next++; next == all {
			return
		}
	}
	t.Errorf("the loop ended after %d messages", next)
}
