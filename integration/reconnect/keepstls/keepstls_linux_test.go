//go:build slow

// Package keepstls_test tests that no part of Vigil sends a login in plain text where nats.go or nats-server would refuse.
package keepstls_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/websocket"
	"vigil/guard"
	"vigil/internal/proxy"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/pki"
	"vigil/publisher"
	"vigil/subscriber"
)

// public is a CA of the system. A program with its own TLS settings would always require TLS.
var public *pki.CA

func TestMain(m *testing.M) {
	if err := trustNewCA(); err != nil {
		log.Fatal(err)
	}
	testenv.SideBySide(16)
	m.Run()
}

// trustNewCA sets public. Go reads the CAs of the system only once.
func trustNewCA() (err error) {
	if public, err = pki.NewCA(); err != nil {
		return err
	}
	file, err := os.CreateTemp("", "ca")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	_, err = file.Write(pki.CertificatePEM(public.Cert.Raw))
	if err := errors.Join(err, file.Close(), os.Setenv("SSL_CERT_FILE", file.Name())); err != nil {
		return err
	}
	_, err = x509.SystemCertPool()
	return err
}

const (
	clients = "subscriber publisher proxy "
	natsGo  = "nats.go guard "
	leaves  = "nats-server leaf "
)

// The first address of each situation leads to a server with TLS, until the login. Then only the last address works, and has no TLS.
var situations = []struct {
	name, schemes string
	isUntrusted   bool   // the certificate is from an unknown CA, so there is no first login
	refuse, send  string // the programs that must refuse, and those that do send the login
}{
	{name: "the server returns without TLS", schemes: "nats", refuse: clients + leaves, send: "nats.go"},
	{name: "the same with a tls URL", schemes: "tls", refuse: clients + natsGo + leaves},
	{name: "the same after a failed handshake", schemes: "nats", isUntrusted: true, refuse: leaves, send: "nats.go"},
	{name: "a failover from tls to nats", schemes: "tls nats", refuse: clients + natsGo + leaves},
	{name: "the same if tls never works", schemes: "tls nats", isUntrusted: true, refuse: clients + natsGo + leaves},
	{name: "a failover from wss to ws", schemes: "wss ws", refuse: natsGo + leaves},
	{name: "ws next to a wss that never works", schemes: "wss ws", isUntrusted: true, refuse: natsGo + leaves},
}

func TestNoLoginInPlainText(t *testing.T) {
	for _, s := range situations {
		for name := range strings.FieldsSeq(s.refuse + s.send) {
			t.Run(s.name+"/"+name, func(t *testing.T) {
				t.Parallel()
				certificate := testenv.MustGet[*tls.Config](t)(public.Server("127.0.0.1"))
				if s.isUntrusted {
					certificate = pki.New(t).Server("127.0.0.1")
				}
				n := newNetwork(t, certificate, strings.Fields(s.schemes), slices.Contains(strings.Fields(leaves), name))
				programs[name](t, n.urls)
				testenv.Eventually(t, "the first attempt", func() bool { return n.hasLogin() || s.isUntrusted && n.endedAtFirst.Load() > 0 })
				if name == "guard" && len(n.urls) > 1 {
					testenv.Eventually(t, "an attempt for a second line", func() bool { return n.sawPlainText.Load() || n.endedAtPlain.Load() > 0 })
				}
				n.turnTLSOff()
				testenv.Eventually(t, "attempts at the server without TLS", func() bool { return n.sawPlainText.Load() || n.endedAtPlain.Load() >= 3 })
				if got := n.sawPlainText.Load(); got != (name == s.send) {
					t.Errorf("it has sent plain text: %v", got)
				}
			})
		}
	}
}

// programs keep trying to log in at the URLs, in their order, until the test ends.
var programs = map[string]func(t *testing.T, urls []string){
	"nats.go": func(t *testing.T, urls []string) { connect(t, urls) },
	"guard": func(t *testing.T, urls []string) {
		nc := connect(t, urls, guard.Option(guard.Config{}))
		_, err := guard.Subscribe(nc, "orders", func(*nats.Msg) {}) // it logs in at a second server, too
		testenv.Must(t, err)
	},
	"subscriber": func(t *testing.T, urls []string) {
		sub, err := subscriber.Connect(t.Context(), strings.Join(urls, ","), subscriber.Config{NoWait: true})
		testenv.Must(t, err)
		t.Cleanup(func() { _ = sub.Close() })
	},
	"publisher": func(t *testing.T, urls []string) {
		pub, err := publisher.Connect(t.Context(), strings.Join(urls, ","), publisher.Config{NoWait: true})
		testenv.Must(t, err)
		t.Cleanup(func() { _ = pub.Close() })
	},
	"proxy": func(t *testing.T, urls []string) {
		p, err := proxy.Listen(proxy.Config{Servers: strings.ReplaceAll(strings.Join(urls, ","), login, ""), Listen: "127.0.0.1:0"})
		testenv.Must(t, err)
		var serving sync.WaitGroup
		serving.Go(func() { _ = p.Serve(t.Context()) })
		t.Cleanup(serving.Wait)
		connect(t, []string{"nats://" + login + p.Addr().String()})
	},
	"nats-server": func(t *testing.T, urls []string) {
		remote := &server.RemoteLeafOpts{URLs: server.RoutesFromStr(strings.Join(urls, ",")), NoRandomize: true, FirstInfoTimeout: testenv.Patience}
		natsserver.Start(t, server.Options{LeafNode: server.LeafNodeOpts{Remotes: []*server.RemoteLeafOpts{remote}, ReconnectInterval: retryWait}})
	},
	"leaf": func(t *testing.T, urls []string) {
		remote := broker.LeafRemote{URLs: urls, WebSocket: websocket.Upgrade, DetectionTime: testenv.Patience}
		b, err := broker.Start(broker.Config{Port: broker.RandomPort, LeafRemotes: []broker.LeafRemote{remote}})
		testenv.Must(t, err)
		t.Cleanup(func() { _ = b.Shutdown(context.Background()) })
	},
}

const retryWait = 50 * time.Millisecond

func connect(t *testing.T, urls []string, last ...nats.Option) *nats.Conn {
	options := []nats.Option{nats.DontRandomize(), nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.ReconnectWait(retryWait), nats.ReconnectJitter(0, 0)}
	nc, err := nats.Connect(strings.Join(urls, ","), append(options, last...)...)
	testenv.Must(t, err)
	t.Cleanup(nc.Close)
	return nc
}
