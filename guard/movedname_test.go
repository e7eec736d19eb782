package guard

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/internal/failover/search"
	"vigil/internal/testenv"
)

// elsewhere is a name server whose only address has no server of a test.
type elsewhere struct{}

func (elsewhere) LookupNetIP(context.Context, string, string) ([]netip.Addr, error) {
	return []netip.Addr{netip.MustParseAddr("192.0.2.1")}, nil
}

func TestSearchUsesNoAddressThatTheNameHasLeft(t *testing.T) {
	l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	old := search.Target{URL: &url.URL{Host: "nats.test:4222"}, Address: l.Addr().String()}
	options := &nats.Options{Timeout: testenv.Patience}
	g := testenv.MustGet[*guard](t)(newGuard(Config{}, options, nil))
	g.resolver.NameServer = elsewhere{}
	defer g.resolver.Close()
	_, ended := g.resolver.LookUp(t.Context(), old.URL.Host)
	<-ended

	_, err := g.dialerFor(old)(t.Context(), "tcp", old.Address)

	if !errors.Is(err, search.ErrMoved) {
		t.Errorf("the dial gets %v, want %v", err, search.ErrMoved)
	}
}
