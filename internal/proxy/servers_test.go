package proxy

import (
	"crypto/tls"
	"hash/maphash"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"

	"vigil/internal/failover/search"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

func TestProxiesSpreadOverTheAddressesOfAName(t *testing.T) {
	first, second := new(url.URL), new(url.URL)
	chosen := make(map[string]bool)
	for range 100 {
		targets := []search.Target{{URL: first, Address: "a"}, {URL: first, Address: "b"}, {URL: first, Address: "c"}, {URL: second, Address: "d"}}
		again, seed := slices.Clone(targets), maphash.MakeSeed()
		slices.Reverse(again[:3]) // as in another answer of DNS
		mixAddresses(targets, seed)
		mixAddresses(again, seed)
		if !slices.Equal(targets, again) || targets[3].URL != second {
			t.Fatalf("the orders are %v and %v", targets, again)
		}
		chosen[targets[0].Address] = true
	}
	if len(chosen) != 3 {
		t.Errorf("100 proxies have chosen only %v", chosen)
	}
}

func TestServerThatWasLeftForSilenceComesLast(t *testing.T) {
	t.Parallel()
	a, b := startFake(t, clusterInfo("a"), nil), startFake(t, clusterInfo("b"), nil)
	p := start(t, Config{Servers: a.url, Heartbeat: short, PausedWait: -1})
	client, server := a.login(t, p)
	a.isSilent.Store(true)
	announce(t, server, b)
	countLines(client, "")
	client.Close()
	testenv.Must(t, p.stop()) // a late answer to one of its attempts would change the order

	l, silent, other := p.dialer.servers, strings.TrimPrefix(a.url, "nats://"), strings.TrimPrefix(b.url, "nats://")
	l.markWorking(silent, 0, false)
	l.markWorking(other, 0, false)
	if first := l.targets(t.Context())[0]; first.Address != other {
		t.Error("the server that was left comes first, because it answers again")
	}
	l.markFailed(other)
	if first := l.targets(t.Context())[0]; first.Address != silent {
		t.Error("a server that has just failed comes before one that answers")
	}
}

func TestAnnouncedAddressKeepsItsTLSName(t *testing.T) {
	l, _, err := newSharedServers("tls://nats.invalid:1,tls://127.0.0.1:1", false)
	testenv.Must(t, err)
	l.announce([]string{"127.0.0.2:1"}, "nats.invalid", nil)
	l.announce([]string{"127.0.0.2:1"}, "127.0.0.1", nil) // after a failover
	if _, name := l.tlsFor(l.announced[0]); name != "nats.invalid" {
		t.Errorf("the name is %q", name)
	}
}

// The certificates have only the name, and each server announces the next one by its IP address.
func TestTLSNameLastsThroughFailovers(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	certificate := ca.Server("localhost")
	startServer := func() *fakeServer {
		return startFake(t, "INFO {\"tls_required\":true}\r\n", func(nc net.Conn) net.Conn { return tls.Server(nc, certificate) })
	}
	s := startServer()
	p := start(t, Config{Servers: strings.Replace(s.url, "127.0.0.1", "localhost", 1), TLS: ca.Client()})
	for range 3 {
		client, server := s.login(t, p)
		s.isSilent.Store(true)
		s = startServer()
		announce(t, server, s)
		server.Close()
		readRest(t, client)
	}
}
