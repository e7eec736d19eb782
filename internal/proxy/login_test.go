package proxy

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/search"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

func TestLateConnectIsAwaited(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
		c := p.dial(t)
		awaitLine(t, c, "INFO")
		testenv.Must(t, c.Send(hello[:5]))
		time.Sleep(loginPingWait * 3 / 2) // the proxy's timer must fire in the middle of the line
		testenv.Must(t, c.Send(hello[5:]+"PING\r\n"))
		answerPings(s.accept(t))
		p.awaitLog(t, "raw: connected")
	})
}

func TestStaleConnectionStaysWhileCertificatesFail(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	for _, end := range []string{"the server continues", "the certificate is replaced"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			ca := pki.New(t)
			valid := ca.Server("127.0.0.1")
			var other atomic.Pointer[tls.Config]
			other.Store(pki.New(t).Server("127.0.0.1"))
			const info = "INFO {\"tls_required\":true}\r\n"
			a := startFake(t, info, func(nc net.Conn) net.Conn { return tls.Server(nc, valid) })
			b := startFake(t, info, func(nc net.Conn) net.Conn { return tls.Server(nc, other.Load()) })
			p := start(t, Config{Servers: a.url + "," + b.url, TLS: ca.Client(), Heartbeat: short, PausedWait: -1})
			client, server := a.login(t, p)
			a.isSilent.Store(true)
			answerPings(client)
			p.awaitLog(t, "unknown authority")
			if end == "the server continues" {
				answerPings(server)
				p.events.Next(t, connection.EventResumed)
				return
			}
			other.Store(valid)
			p.awaitClients(t, 0)
			b.login(t, p)
		})
	}
}

// tryEach lets one dialer try each of the servers. It does not require TLS at first, but it trusts ca.
func tryEach(t *testing.T, ca *pki.Authority, servers ...*fakeServer) (l *sharedServers, lastErr error) {
	var urls []string
	for _, s := range servers {
		urls = append(urls, s.url)
	}
	l, _, err := newSharedServers(strings.Join(urls, ","), false)
	testenv.Must(t, err)
	d := &dialer{network: new(tcpNetwork), servers: l, tls: ca.Client(), status: newStatus()}
	for _, target := range l.targets(t.Context()) {
		found, err := d.connect(t.Context(), search.Attempt{Target: target, Connected: func() {}})
		if lastErr = err; err == nil {
			found.Close()
		}
	}
	return l, lastErr
}

func TestPlainInfoIsNotTrusted(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	cfg := ca.Server("127.0.0.1", "known.invalid")
	secure := func(info string) *fakeServer {
		return startFake(t, info, func(nc net.Conn) net.Conn { return tls.Server(nc, cfg) })
	}
	const tlsInfo = "INFO {\"tls_required\":true}\r\n"
	if _, err := tryEach(t, ca, secure(tlsInfo), startFake(t, plainInfo, nil)); !errors.Is(err, connection.ErrNoTLS) {
		t.Errorf("a server without TLS after one with TLS: %v", err)
	}
	if _, err := tryEach(t, ca, secure(tlsInfo+msg(1))); !errors.Is(err, errPlainData) {
		t.Errorf("data before the handshake: %v", err)
	}
	l, err := tryEach(t, ca, secure("INFO {\"tls_required\":true,\"connect_urls\":[\"foreign.invalid:1\",\"known.invalid:1\"]}\r\n"))
	if got := l.announced; err != nil || len(got) != 1 || got[0].Host != "known.invalid:1" {
		t.Errorf("announced: %v; %v", got, err)
	}
}

func TestAnnouncedAddressNeedsTheAnnouncersCertificate(t *testing.T) {
	l, _, err := newSharedServers("tls://127.0.0.1:1", false)
	testenv.Must(t, err)
	l.announce([]string{"127.0.0.2:1"}, "nats.invalid", nil)
	isRequired, announced := l.tlsFor(l.announced[0])
	if _, given := l.tlsFor(l.given[0]); !isRequired || announced != "nats.invalid" || given != "127.0.0.1" {
		t.Errorf("required: %v; names %q and %q", isRequired, announced, given)
	}
}
