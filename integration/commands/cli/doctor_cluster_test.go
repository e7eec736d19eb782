//go:build slow

package cli_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// A nats-server that is in the routes of another one has stopped.
func TestDoctorMissesServer(t *testing.T) {
	t.Parallel()
	monitored := server.Options{HTTPHost: "127.0.0.1", HTTPPort: server.RANDOM_PORT}
	servers := natsserver.StartCluster(t, server.Options{}, monitored)
	seed, other := servers[0], servers[1]
	address := seed.ClusterAddr().String()
	report := func(routes int) string {
		testenv.Eventually(t, "the number of routes", func() bool { return other.NumRoutes() == routes })
		c := start(t, nil, "", "doctor", "orders", "--monitor", other.MonitorAddr().String())
		<-c.ended
		return c.stdout.String() + c.stderr.String()
	}
	if text := report(1); strings.Contains(text, "missing from the cluster") {
		t.Errorf("both servers run:\n%s", text)
	}
	natsserver.Stop(seed)
	if text := report(0); !strings.Contains(text, "the server at "+address+" is missing from the cluster") {
		t.Errorf("the seed has stopped:\n%s", text)
	}
}
