package herd

import (
	"context"
	"crypto/tls"
	"strings"

	"github.com/nats-io/nats.go"

	"vigil/subscriber"
)

// The client libraries.
const (
	Vigil  = "vigil"
	NATSGo = "nats.go"
)

var libraries = map[string]connectFunc{Vigil: connectVigil, NATSGo: connectNATS}

// subject is the subject of all subscriptions.
const subject = "bench.herd"

// tlsConfig accepts any certificate: the broker's CA is not known here.
func tlsConfig(url string) *tls.Config {
	if !strings.HasPrefix(url, "tls:") {
		return nil
	}
	return &tls.Config{InsecureSkipVerify: true}
}

// connectVigil connects a Vigil subscriber with its defaults.
func connectVigil(ctx context.Context, url string, onReconnect func()) error {
	s, err := subscriber.Connect(ctx, url, subscriber.Config{TLS: tlsConfig(url), OnEvent: func(e subscriber.Event) {
		if e.Kind == subscriber.EventResumed {
			onReconnect()
		}
	}})
	if err != nil {
		return err
	}
	_, err = s.SubscribeFunc(subject, func(*subscriber.Msg) {})
	if err == nil {
		err = s.Flush(ctx)
	}
	if err != nil {
		_ = s.Close()
	}
	return err
}

// connectNATS connects a client of nats.go. It reconnects without limit. All other options have their defaults.
func connectNATS(_ context.Context, url string, onReconnect func()) error {
	options := []nats.Option{nats.MaxReconnects(-1), nats.ReconnectHandler(func(c *nats.Conn) {
		if c.Flush() == nil { // if Flush fails, nats.go reconnects and calls this handler again
			onReconnect()
		}
	})}
	if t := tlsConfig(url); t != nil {
		options = append(options, nats.Secure(t))
	}
	c, err := nats.Connect(url, options...)
	if err != nil {
		return err
	}
	_, err = c.Subscribe(subject, func(*nats.Msg) {})
	if err == nil {
		err = c.Flush()
	}
	if err != nil {
		c.Close()
	}
	return err
}
