//go:debug x509usefallbackroots=1

package guard_test

import (
	"crypto/x509"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/guard"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/pki"
)

// systemCA replaces the system's CAs in this process. A client trusts it without an option, which would turn TLS on.
var systemCA = sync.OnceValues(func() (*pki.CA, error) {
	ca, err := pki.NewCA()
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca.Cert)
	x509.SetFallbackRoots(roots)
	return ca, nil
})

// needDiscoveryWithTLS skips a test with older servers. With TLS, nats.go 1.56 ignores the addresses in the first INFO.
func needDiscoveryWithTLS(t *testing.T) {
	natsserver.Need(t, "2.12", "an INFO after each login")
}

// tlsMode is a server's setting for TLS.
type tlsMode string

const (
	lacksTLS   tlsMode = "lacks"
	offersTLS  tlsMode = "offers"
	demandsTLS tlsMode = "demands"
)

// tlsSetup describes a program and a cluster of two servers.
type tlsSetup struct {
	scheme        string
	first, second tlsMode
	wantTLS       bool // at the second server
}

// The spare connection and the trial login use TLS exactly when nats.go's own connection does, and verify the same name.
func TestExtraConnectionsUseTLSAsNATSGo(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	for _, s := range []tlsSetup{
		{"nats", lacksTLS, lacksTLS, false},
		{"nats", offersTLS, offersTLS, false},
		{"nats", demandsTLS, demandsTLS, true},
		{"nats", lacksTLS, demandsTLS, true},
		{"tls", offersTLS, offersTLS, true},
		{"ws", lacksTLS, lacksTLS, false},
		{"wss", demandsTLS, demandsTLS, true},
	} {
		for _, host := range []string{"localhost", "127.0.0.1"} {
			for origin, isGiven := range map[string]bool{"given": true, "discovered": false} {
				t.Run(fmt.Sprintf("%s,%s,%s,%s,%s", s.scheme, s.first, s.second, host, origin), func(t *testing.T) {
					t.Parallel()
					s.checkMove(t, host, isGiven)
				})
			}
		}
	}
}

// checkMove connects to the first server as host, makes that server vanish, and checks the logins at the second one.
func (s tlsSetup) checkMove(t *testing.T, host string, isGiven bool) {
	if !isGiven && s.wantTLS {
		needDiscoveryWithTLS(t)
	}
	secondName := host // nats.go verifies the name of the server that has announced an IP address
	if isGiven {
		secondName = "127.0.0.1"
	}
	first, firstAddress := s.first.serverOptions(t, s.scheme, host)
	second, secondAddress := s.second.serverOptions(t, s.scheme, secondName)
	link := testenv.MustGet[*fault.Proxy](t)(fault.NewProxy(func() (string, error) { return firstAddress, nil }))
	t.Cleanup(func() { link.Close() })
	_, port, _ := net.SplitHostPort(link.Addr())
	first.ClientAdvertise = net.JoinHostPort(host, port) // the program must not find a way around the link
	first.Websocket.Advertise = first.ClientAdvertise
	other := natsserver.StartCluster(t, first, second)[1]

	firstURL := s.scheme + "://" + first.ClientAdvertise
	urls := firstURL
	if isGiven {
		urls += "," + s.scheme + "://" + secondAddress
	}
	nc, r := connectWith(t, urls, guard.Config{Heartbeat: quick}, nats.DontRandomize(), nats.Name("program"))
	subscribeProtected(t, nc)
	testenv.Must(t, link.Vanish())
	r.awaitMove(firstURL)

	testenv.Eventually(t, "the logins of the spare connection, the trial and nats.go", func() bool {
		logins := 0
		for _, c := range testenv.MustGet[*server.Connz](t)(other.Connz(&server.ConnzOptions{State: server.ConnAll})).Conns {
			if c.Name != "program" {
				continue
			}
			logins++
			if hasTLS := c.TLSVersion != ""; hasTLS != s.wantTLS {
				t.Fatalf("connection %d has TLS: %v, want %v", c.Cid, hasTLS, s.wantTLS)
			}
		}
		return logins >= 3
	})
}

// serverOptions returns the options of a server whose certificate is valid only for name, and its address for the scheme.
func (mode tlsMode) serverOptions(t *testing.T, scheme, name string) (o server.Options, address string) {
	allowSlowLogins(&o)
	if mode != lacksTLS {
		secure, err := testenv.MustGet[*pki.CA](t)(systemCA()).Server(name)
		testenv.Must(t, err)
		o.TLSConfig = secure
		o.AllowNonTLS = mode == offersTLS
	}
	port := testenv.Port(t)
	if strings.HasPrefix(scheme, "ws") {
		o.Websocket = server.WebsocketOpts{Host: "127.0.0.1", Port: port, TLSConfig: o.TLSConfig, NoTLS: mode == lacksTLS}
	} else {
		o.Port = port
	}
	return o, fmt.Sprint("127.0.0.1:", port)
}
