package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"net/url"
	"testing"

	"vigil/internal/failover/search"
	"vigil/internal/testenv"
)

// listenWithInfo starts a server that sends an INFO, and closes the connection.
func listenWithInfo(t *testing.T) net.Listener {
	l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(c, `INFO {"server_id":"own"}`+"\r\n")
			c.Close()
		}
	}()
	return l
}

// elsewhere is a name server whose only address has no server of a test.
type elsewhere struct{}

func (elsewhere) LookupNetIP(context.Context, string, string) ([]netip.Addr, error) {
	return []netip.Addr{netip.MustParseAddr("192.0.2.1")}, nil
}

// A check makes only one attempt, so it must not fail if the answers of the name server rotate.
func TestOnlyACheckUsesAnAddressThatTheNameHasLeft(t *testing.T) {
	u := &url.URL{Scheme: "nats", Host: "nats.test:4222"}
	old := search.Target{URL: u, Address: listenWithInfo(t).Addr().String()}
	d := testenv.MustGet[*dialer](t)(newDialer(Config{Servers: u.String()}, newStatus()))
	d.servers.resolver.NameServer = elsewhere{}
	defer d.servers.resolver.Close()
	_, ended := d.servers.resolver.LookUp(t.Context(), u.Host)
	<-ended

	_, err := d.connect(t.Context(), search.Attempt{Target: old, Connected: func() {}})
	if !errors.Is(err, search.ErrMoved) {
		t.Errorf("a search gets %v, want %v", err, search.ErrMoved)
	}
	result := d.check(t.Context(), old)
	if result.Loss != nil {
		t.Errorf("a check fails with %v", result.Loss)
	}
}

// A server that was cut off can answer before its name is back. Its stale connection still has messages.
func TestRecheckNeedsNoName(t *testing.T) {
	l := listenWithInfo(t)
	// The name is malformed, so it is missing without a query.
	u := &url.URL{Scheme: "nats", Host: "no..name:4222"}
	d := testenv.MustGet[*dialer](t)(newDialer(Config{Servers: u.String()}, newStatus()))
	defer d.servers.resolver.Close()
	a := search.Attempt{URL: u, Address: l.Addr().String(), Connected: func() {}}
	own := testenv.MustGet[*server](t)(d.connect(t.Context(), a))
	defer own.Close()
	_, ended := d.servers.resolver.LookUp(t.Context(), a.URL.Host)
	<-ended

	if _, err := d.connect(t.Context(), a); err == nil {
		t.Error("a search connects although the name is missing")
	}
	again := testenv.MustGet[*server](t)(d.connectAgain(t.Context(), own))
	defer again.Close()
	if again.id != own.id {
		t.Errorf("the recheck finds %v, want %v", again.id, own.id)
	}
}
