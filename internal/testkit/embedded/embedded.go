// Package embedded runs Vigil's broker behind a faultproxy.Proxy. With TLS, the broker itself does the
// handshakes with the clients. The package also has [Secured], for tests that run nats-server behind
// the proxy: it adds TLS, which nats-server does not have on in-process connections.
package embedded

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testkit/faultproxy"
)

// backend is a running broker.
type backend struct {
	b        *broker.Broker
	listener *clientListener
	// ctx is canceled by Stop. This also ends LameDuck.
	ctx    context.Context
	cancel context.CancelFunc
}

// largePayload is half of the broker's default MaxPending of 64 MiB. Two messages that are larger do not
// fit into that default.
const largePayload = 32 << 20

// lameDuckDuration is the default of LameDuckDuration in tests. The broker's own default is in minutes.
const lameDuckDuration = time.Second

// Start starts Vigil's broker. addr is the address that the broker announces to clients. The broker opens
// no sockets: [Serve] passes the clients to it. Listeners and monitoring in cfg are ignored. If cfg has no
// users, clients must log in with login; if login is empty, they need no login.
//
// Some defaults are different, so that tests need not wait. LameDuckGrace 0 means no grace period, and
// LameDuckDuration 0 means 1 s. MaxPending 0 means the broker's default, or twice MaxPayload if that
// is more.
func Start(cfg broker.Config, login faultproxy.Login, addr net.Addr) (faultproxy.Backend, error) {
	l := &clientListener{address: addr, clients: make(chan net.Conn), closed: make(chan struct{})}
	cfg.Listener, cfg.Listeners = l, nil
	cfg.MonitorPort, cfg.MonitorTLS = 0, false
	cfg.Participants = renewed(cfg.Participants)
	if cfg.Users == nil && cfg.Login == nil {
		cfg.Users = users(login)
	}
	if cfg.LameDuckGrace == 0 {
		cfg.LameDuckGrace = -1 // none; 0 would be the default of 10 s
	}
	if cfg.LameDuckDuration == 0 {
		cfg.LameDuckDuration = max(lameDuckDuration, 2*cfg.LameDuckGrace) // must be longer than LameDuckGrace
	}
	if cfg.MaxPending == 0 && cfg.MaxPayload > largePayload {
		cfg.MaxPending = 2 * cfg.MaxPayload
	}
	b, err := broker.Start(cfg)
	if err != nil {
		return nil, err
	}
	v := &backend{b: b, listener: l}
	v.ctx, v.cancel = context.WithCancel(context.Background())
	return v, nil
}

// WithStreams returns cfg with JetStream. Each broker that starts with the result has the streams in dir.
func WithStreams(cfg broker.Config, dir string) broker.Config {
	streams := jetstream.New(jetstream.Config{Dir: dir, Logger: cfg.Logger})
	cfg.Participants = append(slices.Clip(cfg.Participants), streams)
	return cfg
}

// renewer is a participant that serves only one broker, such as the streams of package jetstream.
type renewer interface {
	// Renewed returns the participant itself if no broker has used it, and otherwise a new one with the
	// same configuration.
	Renewed() broker.Participant
}

// renewed returns the participants for a further broker.
func renewed(participants []broker.Participant) []broker.Participant {
	next := slices.Clone(participants)
	for i, p := range next {
		if r, ok := p.(renewer); ok {
			next[i] = r.Renewed()
		}
	}
	return next
}

// users returns the users that may connect. nil means that no login is required.
func users(login faultproxy.Login) (all []broker.User) {
	if login.User != "" || login.Password != "" {
		all = append(all, broker.User{Name: login.User, Proof: broker.Password(login.Password)})
	}
	if login.Token != "" {
		all = append(all, broker.User{Proof: broker.Token(login.Token)})
	}
	return all
}

// Serve passes a client to a broker of [Start]. Use it as Config.Serve of a proxy.
func Serve(b faultproxy.Backend, client *faultproxy.ClientConn) error {
	l := b.(*backend).listener
	select {
	case l.clients <- client:
		return nil
	case <-l.closed:
		return net.ErrClosed
	}
}

func (v *backend) InProcessConn() (net.Conn, error) { return v.b.InProcessConn() }

// LameDuck implements faultproxy.Backend.
func (v *backend) LameDuck() { _ = v.b.LameDuck(v.ctx) } // fails only if Stop was called

// Stop closes all connections at once, without their queued output, and waits for the end of the broker.
func (v *backend) Stop() {
	v.cancel()
	_ = v.b.Shutdown(v.ctx) // reports only that the context is done
	v.b.WaitForShutdown()
}

// clientListener is a net.Listener without a socket. Accept returns the clients that Serve sends to the
// channel clients.
type clientListener struct {
	address net.Addr
	clients chan net.Conn
	once    sync.Once
	closed  chan struct{}
}

func (l *clientListener) Accept() (net.Conn, error) {
	select {
	case client := <-l.clients:
		return client, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *clientListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *clientListener) Addr() net.Addr { return l.address }
