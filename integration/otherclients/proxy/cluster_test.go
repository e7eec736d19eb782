//go:build slow

package proxy_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/internal/lab/cluster"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// The only login that the servers accept.
const user, password = "app", "sesame"

var login = nats.UserInfo(user, password)

// withLogin returns the URL for a client.
func withLogin(url string) string {
	return strings.Replace(url, "nats://", "nats://"+user+":"+password+"@", 1)
}

// serverSettings returns the settings that all servers have. In lame duck mode, they close about one client a second.
func serverSettings(i int, _ *cluster.Server) string {
	return fmt.Sprintf(`
		server_name: server%d
		authorization { user: %s, password: %s }
		lame_duck_grace_period: "1s"
		lame_duck_duration: "30s"
		`, i, user, password)
}

// startCluster starts three nats-servers, each on a host of its own. All clients begin at the first one. It has no
// JetStream, so its failure causes no election, and takes no stream or consumer with it.
func startCluster(t *testing.T, hasStreams bool) cluster.Cluster {
	t.Helper()
	settings := func(i int, s *cluster.Server) string {
		text := serverSettings(i, s)
		if hasStreams && i > 0 {
			text += fmt.Sprintf("jetstream { store_dir: %q }", s.StoreDir())
		}
		return text
	}
	c := cluster.Start(t, cluster.Config{NoLocal: true, Unlisted: 1, Settings: settings})
	buildPrograms(t) // before any flow uses the CPUs
	c.AwaitAnnounced(login)
	return c
}

func urlsOf(c cluster.Cluster) string { return c[0].URL() + "," + c[1].URL() + "," + c[2].URL() }

// connect connects the test itself.
func connect(t testing.TB, url string) *nats.Conn {
	t.Helper()
	nc := testenv.MustGet[*nats.Conn](t)(natsclient.Connect(withLogin(url), nats.NoReconnect()))
	t.Cleanup(nc.Close)
	return nc
}
