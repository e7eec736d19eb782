//go:build slow

package takeback_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"net/rpc"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/proxy"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
)

// This file runs in the client's process. Its goroutines end with that process.

// clientCommand is the first argument of the client's process. The second one is a clientConfig in JSON.
const clientCommand = "client"

// clientKind is a way to publish.
type clientKind string

const (
	guarded      clientKind = "guard"
	guardedTLS   clientKind = "guard with TLS"
	ownDialer    clientKind = "guard with the program's dialer"
	resending    clientKind = "guard with ResendUnacknowledged"
	ownClient    clientKind = "publisher"
	ownClientTLS clientKind = "publisher with TLS"
	behindProxy  clientKind = "nats.go behind the proxy"
)

func (k clientKind) hasTLS() bool { return k == guardedTLS || k == ownClientTLS }

type clientConfig struct {
	Kind              clientKind
	Addrs             []string // only the first server can be reached at the start
	CAFile            string   // "" without TLS
	CongestionControl string
}

// Client is the publisher. The test calls its exported methods with net/rpc.
type Client struct {
	events  eventlog.Log
	publish func(subject string) error
	toProxy recordingDialer // only behindProxy uses it
}

// Report sums up the events of a Client.
type Report struct {
	IsConnected            bool
	Unconfirmed, TakenBack int64 // messages, from all EventResumed
	WasLost                bool
	Events                 string
}

// Publish publishes an empty message whose subject is the number.
func (c *Client) Publish(number int, _ *struct{}) error { return c.publish(strconv.Itoa(number)) }

// Discarded returns the messages that nats.go has never written to the proxy. Other kinds of clients have none.
func (c *Client) Discarded(_ struct{}, numbers *[]int) error {
	*numbers = c.toProxy.discarded()
	return nil
}

// Report fills r.
func (c *Client) Report(_ struct{}, r *Report) error {
	for _, e := range c.events.Entries() {
		switch e.Kind {
		case connection.EventConnected:
			r.IsConnected = true
		case connection.EventLost:
			r.IsConnected = false
			r.WasLost = true
		case connection.EventResumed:
			r.IsConnected = true
			r.Unconfirmed += e.Unconfirmed.Messages
			r.TakenBack += e.TakenBack.Messages
		}
	}
	r.Events = c.events.String()
	return nil
}

// runClient connects, prints the address for net/rpc, and serves the test until it disconnects.
func runClient(args []string) error {
	fault.ExitWithParent()
	var cfg clientConfig
	if err := json.Unmarshal([]byte(args[0]), &cfg); err != nil {
		return err
	}
	if err := checkNoCapability(); err != nil {
		return err
	}
	if err := checkCongestionControl(cfg.Addrs[0], cfg.CongestionControl); err != nil {
		return err
	}
	c := &Client{}
	if err := c.connect(cfg); err != nil {
		return err
	}
	if err := rpc.Register(c); err != nil {
		return err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println(l.Addr())
	conn, err := l.Accept()
	if err != nil {
		return err
	}
	rpc.ServeConn(conn)
	return nil
}

func (c *Client) connect(cfg clientConfig) error {
	secure, err := cfg.tls()
	if err != nil {
		return err
	}
	urls := "nats://" + strings.Join(cfg.Addrs, ",nats://")
	switch cfg.Kind {
	case ownClient, ownClientTLS:
		return c.connectPublisher(urls, secure)
	case behindProxy:
		return c.connectThroughProxy(urls)
	}
	options := []nats.Option{guard.Option(guard.Config{OnEvent: c.events.Add, ResendUnacknowledged: cfg.Kind == resending})}
	if cfg.Kind == ownDialer {
		options = slices.Insert(options, 0, nats.SetCustomDialer(wrappingDialer{}))
	}
	if secure != nil {
		options = append(options, nats.Secure(secure))
	}
	return c.connectNATS(urls, options...)
}

// wrappingDialer hides its sockets, and has no timeout.
type wrappingDialer struct{}

func (wrappingDialer) Dial(network, address string) (net.Conn, error) {
	nc, err := net.Dial(network, address)
	if err != nil {
		return nil, err
	}
	return struct{ net.Conn }{nc}, nil
}

// tls returns nil for a client without TLS.
func (cfg clientConfig) tls() (*tls.Config, error) {
	if cfg.CAFile == "" {
		return nil, nil
	}
	text, err := os.ReadFile(cfg.CAFile)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	return &tls.Config{RootCAs: roots}, nil
}

func (c *Client) connectPublisher(urls string, secure *tls.Config) error {
	ctx := context.Background()
	pub, err := publisher.Connect(ctx, urls, publisher.Config{OnEvent: c.events.Add, TLS: secure, KeepTrying: true})
	c.publish = func(subject string) error { return pub.Publish(ctx, subject, nil) }
	return err
}

func (c *Client) connectThroughProxy(urls string) error {
	record := func(e proxy.Event) {
		if e.Note != "" {
			fmt.Fprintln(os.Stderr, e.At.Format("15:04:05.000"), e.Note)
			return
		}
		c.events.Add(e.Event)
	}
	p, err := proxy.Listen(proxy.Config{Servers: urls, Listen: "127.0.0.1:0", OnEvent: record})
	if err != nil {
		return err
	}
	go p.Serve(context.Background())
	return c.connectNATS(fmt.Sprint(p.Addr()), nats.SetCustomDialer(&c.toProxy))
}

func (c *Client) connectNATS(urls string, options ...nats.Option) error {
	options = append(options, nats.DontRandomize(), nats.Timeout(testenv.Patience), nats.ErrorHandler(cluster.IgnoreError))
	nc, err := nats.Connect(urls, options...)
	c.publish = func(subject string) error { return nc.Publish(subject, nil) }
	return err
}
