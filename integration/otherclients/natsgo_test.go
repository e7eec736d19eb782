//go:build slow

package otherclients_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"vigil/internal/testenv"

	"github.com/nats-io/nats.go"
)

// TestConnection checks the information about the broker that the client gets when it connects.
func TestConnection(t *testing.T) {
	each(t, func(t *testing.T, b *process) {
		nc := b.dial(t)
		if !nc.HeadersSupported() || nc.MaxPayload() != 1<<20 || nc.AuthRequired() || nc.TLSRequired() {
			t.Errorf("headers %v, max payload %d, auth %v, TLS %v", nc.HeadersSupported(), nc.MaxPayload(), nc.AuthRequired(), nc.TLSRequired())
		}
		if id := nc.ConnectedServerId(); !regexp.MustCompile(`^N[A-Z2-7]{55}$`).MatchString(id) {
			t.Errorf("server id %q", id)
		}
		if v := nc.ConnectedServerVersion(); !regexp.MustCompile(`^[2-9]\.\d+\.\d+`).MatchString(v) {
			t.Errorf("version %q, want a semantic one from 2 on", v)
		}
		if nc.ConnectedServerName() == "" || len(nc.DiscoveredServers()) != 0 {
			t.Errorf("name %q, discovered %q", nc.ConnectedServerName(), nc.DiscoveredServers())
		}
		ip, err := nc.GetClientIP()
		testenv.Must(t, err)
		if !ip.Equal(net.IPv4(127, 0, 0, 1)) {
			t.Errorf("client ip %v", ip)
		}
		first, err := nc.GetClientID()
		testenv.Must(t, err)
		second, err := b.dial(t).GetClientID()
		testenv.Must(t, err)
		if first == 0 || second <= first {
			t.Errorf("client ids %d, then %d", first, second)
		}
		rtt, err := nc.RTT()
		testenv.Must(t, err)
		if rtt <= 0 || rtt > patience {
			t.Errorf("round trip %v", rtt)
		}
		testenv.Must(t, nc.FlushTimeout(patience))
		testenv.Eventually(t, "the second INFO", func() bool { return nc.RemoteAccount() == "$G" })
	})
}

// Synchronous, asynchronous and channel subscriptions to wildcard subjects get exactly the matching messages.
func TestSubscriptions(t *testing.T) {
	published := []string{"a", "a.b", "a.b.c", "a.x.c", "x.b.c", "a.b.c.d", "$SYS.a", "å.b.c"}
	matching := map[string][]string{
		"a":     {"a"},
		"a.*":   {"a.b"},
		"a.*.c": {"a.b.c", "a.x.c"},
		"*.b.c": {"a.b.c", "x.b.c", "å.b.c"},
		"a.>":   {"a.b", "a.b.c", "a.x.c", "a.b.c.d"},
		"*.*.>": {"a.b.c", "a.x.c", "x.b.c", "a.b.c.d", "å.b.c"},
		">":     published,
	}
	each(t, func(t *testing.T, b *process) {
		pub, sub := b.dial(t), b.dial(t)
		for pattern, want := range matching {
			synchronous, err := sub.SubscribeSync(pattern)
			testenv.Must(t, err)
			channel := make(chan *nats.Msg, 100)
			_, err = sub.ChanSubscribe(pattern, channel)
			testenv.Must(t, err)
			called := make(chan string, 100)
			_, err = sub.Subscribe(pattern, func(m *nats.Msg) { called <- m.Subject })
			testenv.Must(t, err)
			testenv.Must(t, sub.Flush())
			for _, s := range published {
				testenv.Must(t, pub.Publish(s, []byte(s)))
			}
			settle(t, pub, sub)
			if got := drainAll(t, synchronous); !slices.Equal(got, want) {
				t.Errorf("%s, synchronous: got %q, want %q", pattern, got, want)
			}
			if len(channel) != len(want) {
				t.Errorf("%s, channel: got %d, want %d", pattern, len(channel), len(want))
			}
			for k, w := range want {
				if got := testenv.Await(t, pattern+", channel", channel).Subject; got != w {
					t.Errorf("%s, channel: message %d is %q, want %q", pattern, k, got, w)
				}
				if got := testenv.Await(t, pattern+", callback", called); got != w {
					t.Errorf("%s, callback: message %d is %q, want %q", pattern, k, got, w)
				}
			}
		}
	})
}

// Headers arrive unchanged: with several values, in order, with upper and lower case, and with empty values.
func TestHeaders(t *testing.T) {
	each(t, func(t *testing.T, b *process) {
		pub, sub := b.dial(t), b.dial(t)
		s, err := sub.SubscribeSync("h")
		testenv.Must(t, err)
		testenv.Must(t, sub.Flush())
		header := nats.Header{
			"Several":   {"one", "two", "three"},
			"lower":     {"stays lower"},
			"Empty":     {""},
			"Long":      {string(slices.Repeat([]byte("x"), 3000))},
			"Unicode":   {"größer: ✓"},
			"With-Dash": {"a: b: c"},
		}
		for _, data := range []string{"", "payload", "\r\nMSG h 1 0\r\n\r\n"} {
			testenv.Must(t, pub.PublishMsg(&nats.Msg{Subject: "h", Reply: "back", Header: header, Data: []byte(data)}))
			m, err := s.NextMsg(patience)
			testenv.Must(t, err)
			if string(m.Data) != data || m.Reply != "back" || len(m.Header) != len(header) {
				t.Errorf("got %q, reply %q, %d headers", m.Data, m.Reply, len(m.Header))
			}
			for key, values := range header {
				if !slices.Equal(m.Header[key], values) {
					t.Errorf("%s: got %.100q, want %.100q", key, m.Header[key], values)
				}
			}
		}
	})
}

// Payloads of all sizes up to the limit arrive. A larger one is refused.
func TestLargePayloads(t *testing.T) {
	each(t, func(t *testing.T, b *process) {
		pub, sub := b.dial(t), b.dial(t)
		s, err := sub.SubscribeSync("large")
		testenv.Must(t, err)
		testenv.Must(t, sub.Flush())
		random := rand.NewChaCha8([32]byte{1})
		var sums [][sha256.Size]byte
		for _, size := range []int{0, 1, 4095, 4096, 32<<10 - 1, 64 << 10, 500_000, 1<<20 - 1, 1 << 20, 1 << 20} {
			data := make([]byte, size)
			_, _ = random.Read(data)
			sums = append(sums, sha256.Sum256(data))
			testenv.Must(t, pub.Publish("large", data))
		}
		for k, want := range sums {
			m, err := s.NextMsg(patience)
			testenv.Must(t, err)
			if sha256.Sum256(m.Data) != want {
				t.Errorf("payload %d of %d bytes differs", k, len(m.Data))
			}
		}
		if err := pub.Publish("large", make([]byte, 1<<20+1)); !errors.Is(err, nats.ErrMaxPayload) {
			t.Errorf("a byte too many: %v", err)
		}
	})
}

// Each message goes to one member of each queue group, even if the members have different wildcard subjects, and to all
// plain subscriptions.
func TestQueues(t *testing.T) {
	const messages, members = 600, 3
	each(t, func(t *testing.T, b *process) {
		pub := b.dial(t)
		var conns []*nats.Conn
		subscribe := func(pattern, queue string) *nats.Subscription {
			nc := b.dial(t)
			s, err := nc.QueueSubscribeSync(pattern, queue)
			testenv.Must(t, err)
			testenv.Must(t, nc.Flush())
			conns = append(conns, nc)
			return s
		}
		groups := map[string][]*nats.Subscription{}
		for k := range members {
			groups["workers"] = append(groups["workers"], subscribe([]string{"work.*", "work.>", "work.a"}[k], "workers"))
			groups["audit"] = append(groups["audit"], subscribe("work.a", "audit"))
		}
		plain := subscribe("work.a", "")
		want := make([]string, messages)
		for n := range messages {
			want[n] = fmt.Sprintf("%04d", n)
			testenv.Must(t, pub.Publish("work.a", []byte(want[n])))
		}
		settle(t, pub, conns...)
		if got := drainAll(t, plain); !slices.Equal(got, want) {
			t.Errorf("the plain subscription got %d messages, want all %d in order", len(got), messages)
		}
		for name, subs := range groups {
			var all []string
			for k, s := range subs {
				got := drainAll(t, s)
				if len(got) == 0 || !slices.IsSorted(got) {
					t.Errorf("%s: member %d got %d messages, in order: %v", name, k, len(got), slices.IsSorted(got))
				}
				all = append(all, got...)
			}
			if slices.Sort(all); !slices.Equal(all, want) {
				t.Errorf("%s got %d messages, want each of %d once", name, len(all), messages)
			}
		}
	})
}

// A subscription with a maximum gets exactly that number of messages.
func TestAutoUnsubscribe(t *testing.T) {
	each(t, func(t *testing.T, b *process) {
		pub, sub := b.dial(t), b.dial(t)
		s, err := sub.SubscribeSync("few")
		testenv.Must(t, err)
		testenv.Must(t, s.AutoUnsubscribe(7))
		testenv.Must(t, sub.Flush())
		before := sub.Stats().InMsgs
		for n := range 50 {
			testenv.Must(t, pub.Publish("few", []byte(strconv.Itoa(n))))
		}
		settle(t, pub, sub)
		if got := sub.Stats().InMsgs - before; got != 7 {
			t.Errorf("%d messages arrived, want 7", got)
		}
		for n := range 7 {
			m, err := s.NextMsg(patience)
			testenv.Must(t, err)
			if string(m.Data) != strconv.Itoa(n) {
				t.Errorf("message %d is %q", n, m.Data)
			}
		}
		if _, err := s.NextMsg(patience); !errors.Is(err, nats.ErrMaxMessages) {
			t.Errorf("after the last: %v", err)
		}
	})
}

// A connection with NoEcho gets the messages of others and not its own, with and without a queue group.
func TestNoEcho(t *testing.T) {
	each(t, func(t *testing.T, b *process) {
		mute, other := b.dial(t, nats.NoEcho()), b.dial(t)
		plain, err := mute.SubscribeSync("e")
		testenv.Must(t, err)
		mine, err := mute.QueueSubscribeSync("e", "q")
		testenv.Must(t, err)
		theirs, err := other.QueueSubscribeSync("e", "q")
		testenv.Must(t, err)
		settle(t, mute, other)
		for range 100 {
			testenv.Must(t, mute.Publish("e", []byte("mine")))
		}
		settle(t, mute, other, mute)
		if a, b, c := len(drainAll(t, plain)), len(drainAll(t, mine)), len(drainAll(t, theirs)); a != 0 || b != 0 || c != 100 {
			t.Errorf("own messages: plain %d, own member %d, other member %d; want 0, 0, 100", a, b, c)
		}
		testenv.Must(t, other.Publish("e", []byte("theirs")))
		settle(t, other, mute)
		if got := drainAll(t, plain); !slices.Equal(got, []string{"theirs"}) {
			t.Errorf("got %q from another", got)
		}
	})
}

// A client that handles messages too slowly reports it, and stays connected.
func TestSlowConsumer(t *testing.T) {
	each(t, func(t *testing.T, b *process) {
		told := make(chan error, 100)
		pub := b.dial(t)
		sub := b.dial(t, nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { told <- err }))
		entered, release := make(chan struct{}, 100), make(chan struct{})
		s, err := sub.Subscribe("slow", func(*nats.Msg) { entered <- struct{}{}; <-release })
		testenv.Must(t, err)
		testenv.Must(t, s.SetPendingLimits(10, -1))
		testenv.Must(t, sub.Flush())
		testenv.Must(t, pub.Publish("slow", nil))
		testenv.Await(t, "the first message", entered)
		for range 50 {
			testenv.Must(t, pub.Publish("slow", nil))
		}
		settle(t, pub, sub)
		if err := testenv.Await(t, "the error", told); !errors.Is(err, nats.ErrSlowConsumer) {
			t.Errorf("the error is %v", err)
		}
		// Ten messages fit into the queue, including the one that is being handled.
		if n, err := s.Dropped(); err != nil || n != 41 {
			t.Errorf("%d dropped (error %v), want 41", n, err)
		}
		close(release)
		testenv.Must(t, sub.Flush())
		if !sub.IsConnected() {
			t.Error("the connection is gone")
		}
	})
}
