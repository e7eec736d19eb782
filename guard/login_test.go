package guard_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/pki"
)

// startTLSCluster starts n servers whose certificate is valid for name. change gets the options of each one.
func startTLSCluster(t *testing.T, ca *pki.Authority, name string, n int, change func(o *server.Options)) []*server.Server {
	t.Helper()
	options := make([]server.Options, n)
	for i := range options {
		options[i].TLSConfig = ca.Server(name)
		allowSlowLogins(&options[i])
		change(&options[i])
	}
	return natsserver.StartCluster(t, options...)
}

// The second server would also accept plain text. The program has TLS only because of its first URL, or its first server.
func TestSecondLineKeepsTLS(t *testing.T) {
	t.Parallel()
	for _, scheme := range []string{"tls", "nats"} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			first, _ := demandsTLS.serverOptions(t, scheme, "127.0.0.1")
			second, _ := offersTLS.serverOptions(t, scheme, "127.0.0.1")
			s := natsserver.StartCluster(t, first, second)
			nc, _ := connectWith(t, fmt.Sprintf("%s://%s,nats://%s", scheme, s[0].Addr(), s[1].Addr()), guard.Config{Heartbeat: never}, nats.DontRandomize())
			subscribeProtected(t, nc)
			for _, c := range testenv.MustGet[*server.Connz](t)(s[1].Connz(nil)).Conns {
				if c.Lang != "" && c.TLSVersion == "" {
					t.Error("the second line has logged in without TLS")
				}
			}
		})
	}
}

// For a discovered IP address, nats.go checks the name of the server that has announced it, also after it has left that one.
func TestTLSNameOfDiscoveredServer(t *testing.T) {
	needDiscoveryWithTLS(t)
	t.Parallel()
	ca := pki.New(t)
	s := startTLSCluster(t, ca, "localhost", 3, func(*server.Options) {})
	// A server that stops can announce fewer servers. nats.go then forgets them, and learns them again without the name.
	link := linkTo(t, s[0])
	first := "tls://" + strings.Replace(link.Addr(), "127.0.0.1", "localhost", 1)
	nc, r := connectWith(t, first, guard.Config{Heartbeat: never}, nats.Secure(ca.Client()))
	r.await(connection.EventConnected, 1)
	testenv.Eventually(t, "all servers", func() bool { return len(nc.Servers()) >= 3 && len(nc.DiscoveredServers()) >= 2 })
	testenv.Must(t, link.Close())
	r.awaitMove(first)
	subscribeProtected(t, nc)
}

// For an IP address that the program has given, nats.go checks that address, and not the name of the server in use.
// The test needs the system's resolver for that name.
func TestTLSNameOfGivenAddress(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	s := startTLSCluster(t, ca, "localhost", 2, func(o *server.Options) { o.Cluster.NoAdvertise = true })
	link := linkTo(t, s[0])
	_, r := connectQuick(t, strings.Replace(link.Addr(), "127.0.0.1", "localhost", 1)+","+s[1].ClientURL(), nats.DontRandomize(), nats.Secure(ca.Client()))
	testenv.Must(t, link.Vanish())
	r.awaitRetryFor("certificate")
}

// linkTo returns a proxy in front of s.
func linkTo(t *testing.T, s *server.Server) *fault.Proxy {
	address := s.Addr().String()
	link := testenv.MustGet[*fault.Proxy](t)(fault.NewProxy(func() (string, error) { return address, nil }))
	t.Cleanup(func() { link.Close() })
	return link
}

// The second line has the last place at the only other server. It must give that place to the program's connection.
func TestSecondLineGivesUpItsPlace(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	const serverLimit = "max_connections: 1" // its -ERR comes before the TLS handshake, that of an account after it
	const accountLimit = "no_sys_acc: true, accounts { SHOP { users: [{user: ann, password: p}], limits { max_connections: 1 } } }"
	for name, tc := range map[string]struct {
		conf string
		fail func(*fault.Proxy) error
	}{
		"server, silence":  {serverLimit, (*fault.Proxy).Vanish},
		"server, end":      {serverLimit, (*fault.Proxy).Close},
		"account, silence": {accountLimit, (*fault.Proxy).Vanish},
		"account, end":     {accountLimit, (*fault.Proxy).Close},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ca := pki.New(t)
			s := startTLSCluster(t, ca, "127.0.0.1", 2, func(o *server.Options) {
				file := filepath.Join(t.TempDir(), "nats.conf")
				testenv.Must(t, os.WriteFile(file, []byte(tc.conf), 0o600))
				testenv.Must(t, o.ProcessConfigFile(file))
				o.Cluster.NoAdvertise = true
			})
			link := linkTo(t, s[0])
			first := "tls://" + link.Addr()
			nc, r := connect(t, first+","+s[1].ClientURL(), nats.DontRandomize(), nats.Secure(ca.Client()), nats.ReconnectJitter(1, 1), nats.UserInfo("ann", "p"))
			subscribeProtected(t, nc)
			testenv.Must(t, tc.fail(link))
			r.awaitMove(first)
		})
	}
}
