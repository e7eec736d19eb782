package brokertest_test

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
)

// eachInBubble runs f on each kind of broker, in virtual time.
func eachInBubble(t *testing.T, f func(t *testing.T, b *brokertest.Broker)) {
	for name, start := range brokers {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { f(t, start(t)) })
		})
	}
}

// The connection of Publish gets PINGs while it is idle. That must delay no fault, and fail no later Publish.
func TestIdlePublisher(t *testing.T) {
	eachInBubble(t, func(t *testing.T, b *brokertest.Broker) {
		for _, idle := range []time.Duration{3 * time.Second, time.Hour} {
			b.Publish(t, "a", nil)
			time.Sleep(idle)
			b.Publish(t, "a", nil)
			time.Sleep(idle)
			start := time.Now()
			b.Crash(t)
			if took := time.Since(start); took > 0 {
				t.Errorf("Crash took %v", took)
			}
			b.Restart(t)
		}
	})
}

func TestLimitCountsFromTheFault(t *testing.T) {
	eachInBubble(t, func(t *testing.T, b *brokertest.Broker) {
		c := connectInMemory(t, b)
		b.Crash(t)
		time.Sleep(3 * time.Second)
		c.Close()
		time.Sleep(time.Minute)
		wantFailure(t, "did not notice Crash within 2s", func(t testing.TB) { b.AwaitStale(t, brokertest.Within(2*time.Second)) })
		b.AwaitStale(t, brokertest.Within(3*time.Second))
	})
}

func TestLaterFaultDoesNotExtendTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		slow := scripted(t, b, "slow")
		b.Client("slow").Crash(t)
		time.Sleep(3 * time.Second)
		scripted(t, b, "other")
		b.Client("other").Reset(t)
		slow.Conn.Close()
		wantFailure(t, "did not notice Crash", func(t testing.TB) { b.AwaitStale(t, brokertest.Within(2*time.Second), brokertest.By("slow")) })
		b.AwaitStale(t, brokertest.Within(3*time.Second), brokertest.By("slow"))
	})
}

func TestBackDoesNotDependOnTheCall(t *testing.T) {
	eachInBubble(t, func(t *testing.T, b *brokertest.Broker) {
		old := connectInMemory(t, b, nats.NoReconnect())
		subscribe(t, old, "a")
		b.AwaitSubscribers(t, "a", 1)
		b.Reset(t)
		time.Sleep(time.Second)
		next := connectInMemory(t, b)
		time.Sleep(time.Second)
		subscribe(t, next, "a")
		time.Sleep(time.Second)
		subscribe(t, next, "unrelated")
		time.Sleep(time.Second)
		if r := b.AwaitReconnect(t); r.Back != 2*time.Second {
			t.Errorf("back after %v, want 2s", r.Back)
		}
	})
}

// A client may keep its silent connection. The timeline then agrees with AwaitStale.
func TestTimelineOfAClientThatDialsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		c := scripted(t, b, "app")
		b.Crash(t)
		c.say("PING\r\n")
		synctest.Wait()
		again, err := b.InProcessConn()
		testenv.Must(t, err)
		defer again.Close()
		b.AwaitStale(t)
		during := b.Timeline()
		b.Restart(t)
		for _, text := range []string{during, b.Timeline()} {
			if strings.Contains(text, "not noticed") || !strings.Contains(text, "has noticed") {
				t.Errorf("the timeline is:\n%s", text)
			}
		}
	})
}

// A silent broker cannot see who dials. That must not pass a client that has noticed nothing.
func TestDialsOfOthersAreNoDetection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		slow, quick := scripted(t, b, "a"), scripted(t, b, "b")
		dial := func() {
			synctest.Wait()
			conn, err := b.InProcessConn()
			testenv.Must(t, err)
			t.Cleanup(func() { conn.Close() })
		}
		b.Crash(t)
		dial() // no client has sent a PING
		wantNamed(t, "a b", b.AwaitStale)
		slow.say("PING\r\n")
		quick.Conn.Close()
		for range 3 { // as nats.go, which does not close its failed attempts
			dial()
		}
		wantNamed(t, "a", b.AwaitStale)
	})
}

// The guard dials while its old connection is open. A client that only sends PINGs must not get the credit.
func TestDialCountsForNoneOfTwoClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		deaf, good := scripted(t, b, "a"), scripted(t, b, "b")
		b.Crash(t)
		deaf.say("PING\r\n")
		good.say("PING\r\n")
		for range 2 {
			synctest.Wait()
			conn, err := b.InProcessConn()
			testenv.Must(t, err)
			defer conn.Close()
		}
		wantNamed(t, "a b", b.AwaitStale)
		good.Conn.Close()
		wantNamed(t, "a", b.AwaitStale)
		deaf.Conn.Close()
		b.AwaitStale(t)
	})
}

// Vigil's clients keep their silent connections, so only their dials show that they have noticed.
func TestSeveralOfVigilsClientsNotice(t *testing.T) {
	eachInBubble(t, func(t *testing.T, b *brokertest.Broker) {
		_, stop := vigilApp(t, b)
		defer stop()
		b.AwaitSubscribers(t, "orders.>", 1)
		b.Crash(t)
		b.AwaitStale(t, brokertest.Within(5*time.Second))
	})
}

// While the broker answers, the kit knows whose connection is new.
func TestOnlyItsOwnClientReplacesAConnection(t *testing.T) {
	for name, fault := range map[string]func(*brokertest.Target, testing.TB){"Crash": (*brokertest.Target).Crash, "Freeze": (*brokertest.Target).Freeze} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				old := worker(t, b, "a", "orders")
				fault(b.Client("a"), t)
				old.say("PING\r\n")
				worker(t, b, "b", "orders")
				wantNamed(t, "a", b.AwaitStale)
				again, err := b.InProcessConn()
				testenv.Must(t, err)
				wrapRaw(t, again).say("CONNECT {\"name\":\"a\"}\r\n")
				synctest.Wait()
				wrapRaw(t, again).say("PING\r\nSUB orders 1\r\n")
				b.AwaitStale(t, brokertest.Within(5*time.Second))
			})
		})
	}
}

func TestSubscriptionOfASlowReader(t *testing.T) {
	eachInBubble(t, func(t *testing.T, b *brokertest.Broker) {
		nc := connectInMemory(t, b)
		backlog, err := nc.SubscribeSync("a")
		testenv.Must(t, err)
		b.AwaitSubscribers(t, "a", 1)
		b.SlowReader(t, 1000)
		for range 20 {
			b.Publish(t, "a", make([]byte, 20_000))
		}
		_, err = nc.SubscribeSync("b")
		testenv.Must(t, err)
		b.AwaitSubscribers(t, "b", 1, brokertest.Within(time.Second))
		if n, _, _ := backlog.Pending(); n > 0 {
			t.Errorf("the slow reader already has %d messages", n)
		}
	})
}

func TestInboxesWithAnotherPrefix(t *testing.T) {
	eachInBubble(t, func(t *testing.T, b *brokertest.Broker) {
		fetch := func() *nats.Conn {
			nc := connectInMemory(t, b, nats.CustomInboxPrefix("shop.replies"), nats.NoReconnect())
			inbox := nc.NewInbox()
			subscribe(t, nc, inbox)
			testenv.Must(t, nc.PublishRequest("jobs.next", inbox, nil))
			return nc
		}
		device := "devices." + strings.TrimPrefix(nats.NewInbox(), nats.InboxPrefix) // is random, but no inbox
		subscribe(t, fetch(), device)
		b.AwaitSubscribers(t, device, 1)
		b.Reset(t)
		next := fetch()
		wantFailure(t, "but not subscribed to "+device, func(t testing.TB) { b.AwaitReconnect(t, brokertest.Within(time.Second)) })
		subscribe(t, next, device)
		b.AwaitReconnect(t, brokertest.Within(time.Second))
	})
}

// failure returns the first line with which f fails a test, or "".
func failure(t *testing.T, f func(t testing.TB)) string {
	r := &recorder{TB: t}
	r.run(f)
	first, _, _ := strings.Cut(r.text.String(), "\n")
	return first
}

// wantFailure checks that f fails a test, with part in its first line.
func wantFailure(t *testing.T, part string, f func(t testing.TB)) {
	t.Helper()
	if got := failure(t, f); !strings.Contains(got, part) {
		t.Errorf("failed with %q, want %q", got, part)
	}
}

// connectInMemory connects nats.go without a socket. It trusts the broker's certificate, if there is one.
func connectInMemory(t *testing.T, b *brokertest.Broker, options ...nats.Option) *nats.Conn {
	t.Helper()
	quiet := nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
	options = append(options, nats.InProcessServer(b), nats.MaxReconnects(-1), quiet)
	if b.CA() != nil {
		roots := x509.NewCertPool()
		roots.AddCert(b.CA())
		options = append(options, nats.Secure(&tls.Config{RootCAs: roots, ServerName: "localhost"}))
	}
	nc := testenv.MustGet[*nats.Conn](t)(nats.Connect("", options...))
	t.Cleanup(nc.Close)
	return nc
}

func subscribe(t *testing.T, nc *nats.Conn, subject string) *nats.Subscription {
	t.Helper()
	return testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync(subject))
}
