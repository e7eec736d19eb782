package proxy

import (
	"io"
	"net"
	"net/url"
	"testing"

	"vigil/internal/client/search"
	"vigil/internal/testsupport/testenv"
)

// A server that was cut off can answer before its name is back. Its stale connection still has messages.
func TestRecheckNeedsNoName(t *testing.T) {
	l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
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
	// The name is malformed, so it is missing without a query.
	u := &url.URL{Scheme: "nats", Host: "no..name:4222"}
	d := testenv.MustGet[*dialer](t)(newDialer(Config{Servers: u.String()}, newStatus()))
	defer d.servers.resolver.Close()
	a := search.Attempt{Target: search.Target{URL: u, Address: l.Addr().String()}, Connected: func() {}}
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
