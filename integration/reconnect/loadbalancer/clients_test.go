//go:build slow

package loadbalancer_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/lab/cluster"
	"vigil/internal/proxy"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/subscriber"
)

type library string

const (
	plainNATS      library = "nats.go"
	tunedNATS      library = "tuned nats.go"
	guarded        library = "the guard"
	proxied        library = "the proxy"
	vigil          library = "Vigil"
	guardSubscribe library = "`guard.Subscribe`"
	redundant      library = "`Redundant()`"
)

// client is a row of the table.
type client struct {
	library    library
	pausedWait time.Duration
	checks     string // options for HAProxy's health checks
}

func (c client) String() string {
	name := string(c.library)
	switch {
	case c.pausedWait < 0:
		name += ", no wait"
	case c.pausedWait > 0:
		name += fmt.Sprintf(", wait of %g s", c.pausedWait.Seconds())
	}
	if c.checks == closingChecks {
		name += ", HAProxy closes"
	}
	return name
}

func (c client) usesTwoServers() bool { return c.library == guardSubscribe || c.library == redundant }

// subscribe connects r's client through url to the given server, and subscribes.
func subscribe(t *testing.T, r *receiver, url string, server *cluster.Server) {
	options := []nats.Option{nats.MaxReconnects(-1), nats.ErrorHandler(cluster.IgnoreError)}
	switch r.library {
	case vigil, redundant:
		subscribeVigil(t, r, url, server)
		return
	case tunedNATS:
		options = append(options, nats.PingInterval(time.Second), nats.MaxPingsOutstanding(2))
	case guarded, guardSubscribe:
		options = append(options, guard.Option(guard.Config{PausedWait: r.pausedWait, OnEvent: r.events.Add}))
	}
	var nc *nats.Conn
	testenv.Eventually(t, "a connection to the server that will fail", func() bool {
		if r.library == proxied {
			nc = tryProxy(t, r, url, server, options)
		} else {
			nc = tryNATS(t, url, server, options)
		}
		return nc != nil
	})
	t.Cleanup(nc.Close)
	handle := func(m *nats.Msg) { r.add(m.Data) }
	var err error
	if r.library == guardSubscribe {
		_, err = guard.Subscribe(nc, subject, handle)
	} else {
		_, err = nc.Subscribe(subject, handle)
	}
	testenv.Must(t, err)
}

// tryNATS returns nil unless HAProxy's round robin leads to the server.
func tryNATS(t *testing.T, url string, server *cluster.Server, options []nats.Option) *nats.Conn {
	nc, err := nats.Connect(url, options...) // with natsclient's long timeout, a dial to the dead server would take minutes
	if err != nil {
		t.Log(err)
		return nil
	}
	if nc.ConnectedServerId() != server.Local.ConnectedServerId() {
		nc.Close()
		return nil
	}
	return nc
}

// connectAt connects until HAProxy's round robin leads to the server. config needs a name.
func connectAt(t *testing.T, url string, server *cluster.Server, config subscriber.Config) (sub *subscriber.Subscriber) {
	testenv.Eventually(t, "a connection to the server that will fail", func() bool {
		var err error
		sub, err = subscriber.Connect(t.Context(), url, config)
		testenv.Must(t, err)
		if !slices.Contains(server.State().Clients, config.Name) {
			sub.Close()
			return false
		}
		return true
	})
	t.Cleanup(func() { sub.Close() })
	return sub
}

func subscribeVigil(t *testing.T, r *receiver, url string, server *cluster.Server) {
	sub := connectAt(t, url, server, subscriber.Config{Name: r.String(), PausedWait: r.pausedWait, OnEvent: r.events.Add})
	var options []subscriber.Option
	if r.library == redundant {
		options = append(options, subscriber.Redundant())
	}
	_, err := sub.SubscribeFunc(subject, func(m *subscriber.Msg) { r.add(m.Data) }, options...)
	testenv.Must(t, err)
}

// tryProxy is like tryNATS, through a new proxy. If HAProxy is slow once, a proxy may prefer an announced address from then on.
func tryProxy(t *testing.T, r *receiver, url string, server *cluster.Server, options []nats.Option) *nats.Conn {
	var events eventlog.Log
	p, err := proxy.Listen(proxy.Config{
		Servers:    url,
		Listen:     "127.0.0.1:0",
		PausedWait: r.pausedWait,
		OnEvent: func(e proxy.Event) {
			if e.Note == "" {
				events.Add(e.Event)
				r.events.Add(e.Event)
			}
		},
	})
	testenv.Must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	t.Cleanup(stop)
	var serving sync.WaitGroup
	serving.Go(func() { _ = p.Serve(ctx) }) // ends with the test, after all messages were counted
	t.Cleanup(serving.Wait)

	nc := tryNATS(t, "nats://"+p.Addr().String(), server, options)
	if nc == nil {
		stop()
		return nil
	}
	connected := events.Next(t, connection.EventConnected)
	if connected.Server != url {
		nc.Close()
		stop()
		return nil
	}
	return nc
}
