//go:build slow

// Package twoseconds_test measures what Vigil promises: a client knows within two seconds that its
// server is dead. The test needs the machine for itself, because it excuses no delay:
//
//	VIGIL_TEST=promise go test -tags slow ./integration/detection/twoseconds
package twoseconds_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/pki"
	"vigil/publisher"
	"vigil/subscriber"
)

const (
	// promised is the longest time from a server's last sign of life to the client's event.
	promised = 2 * time.Second
	// patience is how long the test waits for an event before it gives up.
	patience = testenv.Patience
	// serverEnv makes the test binary run the server that it names, with TLS if " TLS" follows.
	serverEnv = "VIGIL_PROMISE_SERVER"
	// leafPort is nats-server's port for leaf nodes. Each server has a host of its own.
	leafPort = 7422
)

func TestMain(m *testing.M) {
	if name := os.Getenv(serverEnv); name != "" {
		fmt.Fprintln(os.Stderr, serve(name, os.Args[1]))
		os.Exit(1)
	}
	os.Exit(fault.RunIsolated(m.Run))
}

// serve runs a server until the process is killed.
func serve(name, addr string) error {
	fault.ExitWithParent()
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		return err
	}
	var secure *tls.Config
	name, withTLS := strings.CutSuffix(name, " TLS")
	if withTLS {
		ca, err := pki.NewCA()
		if err != nil {
			return err
		}
		if secure, err = ca.Server(host); err != nil {
			return err
		}
	}
	if name == "vigil" {
		cfg := broker.Config{Host: host, Port: port}
		if withTLS {
			cfg.TLS = &broker.TLS{Config: secure}
		}
		if _, err := broker.Start(cfg); err != nil {
			return err
		}
	} else {
		_, err := natsserver.Run(&server.Options{
			Host: host, Port: port, TLS: withTLS, TLSConfig: secure,
			LeafNode: server.LeafNodeOpts{Host: host, Port: leafPort, TLSConfig: secure},
		})
		if err != nil {
			return err
		}
	}
	fmt.Println("nats://" + addr)
	select {}
}

// client is a connection under test.
type client struct {
	name   string
	events chan event
}

type event struct {
	connection.Event
	reported time.Time
}

// await returns the next event of a kind.
func (c *client) await(t *testing.T, kind connection.EventKind) event {
	t.Helper()
	timeout := time.After(patience)
	for {
		select {
		case e := <-c.events:
			if e.Kind == kind {
				return e
			}
		case <-timeout:
			t.Fatalf("%s: no event %v within %v", c.name, kind, patience)
		}
	}
}

// A host loses power: no FIN and no RST arrive. Or the server's process hangs, and its kernel still
// acknowledges. Each client reports it in time, whatever it is doing.
func TestDeadServerIsDetectedInTime(t *testing.T) {
	testenv.NeedAlone(t)
	testenv.NeedHosts(t, fault.IsolationError())
	for _, name := range []string{"vigil", "vigil TLS", "nats-server", "nats-server TLS"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // each one mostly waits
			site, err := fault.NewSite(fault.PacketsDropped)
			testenv.Must(t, err)
			defer func() { testenv.Must(t, site.Close()) }()
			start := func() *fault.Process {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				p, err := site.Start(ctx, fault.Command{Args: []string{fault.AddrPlaceholder}, Env: []string{serverEnv + "=" + name}})
				testenv.Must(t, err)
				return p
			}
			start()
			var secure *tls.Config
			if strings.HasSuffix(name, " TLS") {
				secure = &tls.Config{InsecureSkipVerify: true} // the server makes its certificate itself
			}
			clients := connect(t, "nats://"+site.Addr(), secure)
			// A leaf node connects last, because detection takes longest right after a sign of life.
			newLeaf := func() leafLog {
				if !strings.HasPrefix(name, "nats-server") {
					return nil
				}
				return startLeaf(t, site.Addr(), secure)
			}

			leaf := newLeaf()
			testenv.Must(t, site.Vanish())
			vanished := time.Now()
			check(t, clients, "lost power", vanished)
			leaf.check(t, "lost power", vanished)
			testenv.Must(t, site.Restore())
			process := start()
			for _, c := range clients {
				c.await(t, connection.EventResumed)
			}
			leaf = newLeaf()
			testenv.Must(t, process.Freeze())
			stopped := time.Now()
			check(t, clients, "hangs", stopped)
			leaf.check(t, "hangs", stopped)
		})
	}
}

// check waits until all clients have reported the loss, and judges how long it took.
func check(t *testing.T, clients []*client, fault string, began time.Time) {
	t.Helper()
	var longest time.Duration
	for _, c := range clients {
		lost := c.await(t, connection.EventLost)
		took := max(lost.reported.Sub(began), lost.Loss.Evidence.Silence)
		if took > promised || !lost.Loss.Cause.Stale() {
			t.Errorf("server %s: %s reported it after %v, promised are %v: %v; %+v", fault, c.name, took, promised, lost.Loss, lost.Loss.Evidence)
		}
		longest = max(longest, took)
	}
	t.Logf("server %s: all %d clients reported it within %v", fault, len(clients), longest.Round(time.Millisecond))
}

// connect returns a connected client of each kind. Half of them receive or publish all the time.
func connect(t *testing.T, url string, secure *tls.Config) (clients []*client) {
	t.Helper()
	add := func(name string) func(connection.Event) {
		c := &client{name: name, events: make(chan event, 1000)}
		clients = append(clients, c)
		return func(e connection.Event) { c.events <- event{e, time.Now()} }
	}
	received := make(chan struct{}, 1)
	receive := func() {
		select {
		case received <- struct{}{}:
		default:
		}
	}
	for name, subject := range map[string]string{"an idle subscriber": "nothing", "a receiving subscriber": "ticks"} {
		sub, err := subscriber.Connect(t.Context(), url, subscriber.Config{TLS: secure, OnEvent: add(name)})
		testenv.Must(t, err)
		t.Cleanup(func() { _ = sub.Close() }) // the server is dead
		_, err = sub.SubscribeFunc(subject, func(*subscriber.Msg) { receive() })
		testenv.Must(t, err)
		testenv.Must(t, sub.Flush(t.Context()))

		options := []nats.Option{nats.MaxReconnects(-1), nats.ReconnectWait(100 * time.Millisecond)}
		if secure != nil {
			options = append(options, nats.Secure(secure))
		}
		nc, err := nats.Connect(url, append(options, guard.Option(guard.Config{OnEvent: add(name + " of nats.go")}))...)
		testenv.Must(t, err)
		t.Cleanup(nc.Close)
		_, err = nc.Subscribe(subject, func(*nats.Msg) {})
		testenv.Must(t, err)
		testenv.Must(t, nc.Flush())
	}
	idle, err := publisher.Connect(t.Context(), url, publisher.Config{TLS: secure, OnEvent: add("an idle publisher")})
	testenv.Must(t, err)
	t.Cleanup(func() { _ = idle.Close() })
	busy, err := publisher.Connect(t.Context(), url, publisher.Config{TLS: secure, OnEvent: add("a publisher")})
	testenv.Must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	t.Cleanup(func() { cancel(); <-ended; _ = busy.Close() })
	go func() { // ends with ctx
		defer close(ended)
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		for ctx.Err() == nil {
			_ = busy.Publish(ctx, "ticks", make([]byte, 100)) // fails while there is no connection
			<-tick.C
		}
	}()
	<-received
	return clients
}
