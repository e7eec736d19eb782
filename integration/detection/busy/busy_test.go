//go:build slow

// Package busy_test tests a thousand connections of one process whose broker does not answer. It is a package of its
// own, because such connections change the detection time of all others in the process.
package busy_test

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/subscriber"
)

const (
	// brokerEnv makes this binary run the broker with this name.
	brokerEnv = "VIGIL_BUSY_BROKER"
	clients   = 1000
	patience  = testenv.Patience
)

func TestMain(m *testing.M) {
	if name := os.Getenv(brokerEnv); name != "" {
		if err := lab.Serve(name, os.Args[1], lab.ServeOptions{}, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(fault.RunIsolated(m.Run))
}

// clientGroup counts the events of all clients.
type clientGroup struct {
	broker *fault.Process
	events [clients]eventlog.Log

	mu       sync.Mutex
	losses   []*subscriber.Loss
	promises int // number of events about a changed detection time
	back     int
	changed  chan struct{} // has a token if a count has changed
}

func (c *clientGroup) on(e subscriber.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch e.Kind {
	case subscriber.EventLost:
		c.losses = append(c.losses, e.Loss)
	case subscriber.EventPromise:
		c.promises++
	case subscriber.EventResumed:
		c.back++
	}
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// await waits until ok returns true. It calls ok with mu held.
func (c *clientGroup) await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	timeout := time.After(patience)
	for {
		c.mu.Lock()
		done := ok()
		c.mu.Unlock()
		if done {
			return
		}
		select {
		case <-c.changed:
		case <-timeout:
			t.Fatalf("not within %v: %s; %d lost, %d promise events, %d back", patience, what, len(c.losses), c.promises, c.back)
		}
	}
}

// When a host has vanished, a thousand clients detect it, each as soon as a single client would.
func TestHostIsGone(t *testing.T) {
	each(t, func(t *testing.T, site *fault.Site, start func() *fault.Process, c *clientGroup, _ []*subscriber.Subscriber) {
		testenv.Must(t, site.Vanish())
		c.await(t, "all notice", func() bool { return len(c.losses) == clients })
		c.mu.Lock()
		if c.promises > 0 {
			t.Errorf("%d clients treated the vanished host as a busy one", c.promises)
		}
		c.mu.Unlock()
		testenv.Must(t, site.Restore())
		start()
		c.await(t, "all are back", func() bool { return c.back == clients })
	})
}

// A broker's process is stopped for longer than the heartbeat's bound. All clients detect a stale connection, and keep
// it.
func TestBrokerStandsStill(t *testing.T) {
	each(t, func(t *testing.T, _ *fault.Site, start func() *fault.Process, c *clientGroup, subs []*subscriber.Subscriber) {
		bound := heartbeat.Default().Bound()
		testenv.Must(t, c.broker.Freeze())
		time.Sleep(bound + bound/2) // the length of the fault
		testenv.Must(t, c.broker.Thaw())
		for _, s := range subs {
			testenv.Must(t, s.Flush(t.Context()))
		}
		c.await(t, "all are back", func() bool { return c.back == len(c.losses) })
		for i, s := range subs {
			if s.Stats().Connection.Connections > 1 {
				t.Fatalf("client %d has a new connection:\n%v", i, &c.events[i])
			}
		}
	})
}

// each runs f with a thousand clients of each broker, one broker after the other.
func each(t *testing.T, f func(t *testing.T, site *fault.Site, start func() *fault.Process, c *clientGroup, subs []*subscriber.Subscriber)) {
	t.Helper()
	testenv.NeedHosts(t, fault.IsolationError())
	for _, name := range lab.Brokers() {
		t.Run(name, func(t *testing.T) {
			if name != lab.Vigil {
				testenv.NeedLong(t)
			}
			site, err := fault.NewSite(fault.PacketsDropped)
			testenv.Must(t, err)
			defer func() { testenv.Must(t, site.Close()) }()
			start := func() *fault.Process {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				p, err := site.Start(ctx, fault.Command{Args: []string{fault.AddrPlaceholder}, Env: []string{brokerEnv + "=" + name}})
				testenv.Must(t, err)
				return p
			}
			c := &clientGroup{broker: start(), changed: make(chan struct{}, 1)}
			subs := c.connect(t, "nats://"+site.Addr())
			f(t, site, start, c, subs)
			for _, s := range subs {
				testenv.Must(t, s.Close())
			}
		})
	}
}

// connect connects the clients, up to 50 at the same time.
func (c *clientGroup) connect(t *testing.T, url string) []*subscriber.Subscriber {
	t.Helper()
	subs := make([]*subscriber.Subscriber, clients)
	var all sync.WaitGroup
	turns := make(chan struct{}, 50)
	for i := range subs {
		turns <- struct{}{}
		all.Go(func() {
			defer func() { <-turns }()
			record := func(e subscriber.Event) {
				c.events[i].Add(e)
				c.on(e)
			}
			s, err := subscriber.Connect(t.Context(), url, subscriber.Config{OnEvent: record, KeepTrying: true})
			if err != nil {
				t.Error(err)
				return
			}
			if _, err := s.SubscribeFunc("news", func(*subscriber.Msg) {}); err != nil {
				t.Error(err)
			}
			subs[i] = s
		})
	}
	all.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return subs
}
