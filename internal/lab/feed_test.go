//go:build slow

package lab

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// patience is how long a test waits for something that must happen.
const patience = testenv.Patience

func (f *Feed) counts() (offered, confirmed int) {
	f.mu.Lock()
	offered = len(f.published)
	f.mu.Unlock()
	return offered, len(f.Taken())
}

func startBroker(t *testing.T, port int) *broker.Broker {
	t.Helper()
	b, err := broker.Start(broker.Config{Port: port})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The feed also counts numbers while there is no broker. Only numbers that a broker has confirmed are in Taken.
func TestFeed(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	port := testenv.Port(t)
	first := startBroker(t, port)
	addr := netip.MustParseAddrPort(first.Addr().String())
	f := &Feed{Addr: addr.String(), Interval: time.Millisecond}
	ended := make(chan struct{})
	go func() { defer close(ended); f.Run(ctx) }()
	defer func() { cancel(); <-ended }()

	testenv.Eventually(t, "the feed counts without a broker", func() bool { n, _ := f.counts(); return n > 10 })
	if _, confirmed := f.counts(); confirmed != 0 {
		t.Fatalf("%d numbers confirmed by no broker", confirmed)
	}
	if err := f.Connect(ctx); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the broker confirms", func() bool { _, c := f.counts(); return c > 50 })
	if err := first.Shutdown(ctx); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the feed notices", func() bool { f.mu.Lock(); defer f.mu.Unlock(); return f.current == nil })
	if f.Failure() == nil {
		t.Error("a broker that went away by itself is no failure")
	}
	offered, confirmed := f.counts()
	testenv.Eventually(t, "numbers go on", func() bool { n, _ := f.counts(); return n > offered+10 })
	if _, c := f.counts(); c != confirmed {
		t.Fatalf("%d numbers confirmed by no broker", c-confirmed)
	}

	second := startBroker(t, port)
	defer second.Shutdown(context.Background())
	gap, _ := f.counts()
	if err := f.Connect(ctx); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the new broker confirms", func() bool { _, c := f.counts(); return c > confirmed+50 })
	for _, taken := range f.Taken() {
		if taken.N > offered && taken.N < gap {
			t.Errorf("number %d is confirmed, and was never published", taken.N)
		}
	}
}

// A quiet feed publishes nothing, neither then nor later. A flood arrives in order and has its size.
func TestFeedQuietAndFlood(t *testing.T) {
	b := startBroker(t, broker.RandomPort)
	defer func() { _ = b.Shutdown(context.Background()) }()
	ctx, cancel := context.WithCancel(t.Context())
	f := &Feed{Addr: netip.MustParseAddrPort(b.Addr().String()).String(), Interval: time.Millisecond, quiet: true}
	if err := f.Connect(ctx); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { defer close(ended); f.Run(ctx) }()
	f.Flood(100<<10, 10<<10)
	testenv.Eventually(t, "the flood is confirmed", func() bool { _, confirmed := f.counts(); return confirmed == 10 })
	if offered, _ := f.counts(); offered != 10 {
		t.Errorf("%d numbers offered by a quiet feed, want the flood's 10", offered)
	}
	f.SetQuiet(false)
	testenv.Eventually(t, "it goes on", func() bool { _, confirmed := f.counts(); return confirmed > 20 })
	cancel()
	<-ended
	if err := f.Failure(); err != nil {
		t.Error(err)
	}
}

// With a stream, only acknowledged numbers are confirmed.
func TestFeedWaitsForTheStream(t *testing.T) {
	b := startBroker(t, broker.RandomPort)
	defer func() { _ = b.Shutdown(context.Background()) }()
	f := &Feed{Addr: netip.MustParseAddrPort(b.Addr().String()).String(), Interval: time.Millisecond, Stored: true}
	if err := f.Connect(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	f.publish()
	// The broker acknowledges number 0, and refuses number 1.
	answers := wire.AppendPub(nil, ackPrefix+"0", "", []byte(`{"stream":"LAB","seq":1}`))
	f.publish()
	answers = wire.AppendPub(answers, ackPrefix+"1", "", []byte(`{"error":{"code":503}}`))
	f.publish()
	answers = wire.AppendPub(answers, ackPrefix+"2", "", []byte(`{"stream":"LAB","seq":2}`))
	if _, err := f.current.Conn.Write(answers); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "acknowledged", func() bool { return len(f.Taken()) == 2 })
	if taken := f.Taken(); taken[0].N != 0 || taken[1].N != 2 {
		t.Errorf("taken: %v, want 0 and 2", taken)
	}
}
