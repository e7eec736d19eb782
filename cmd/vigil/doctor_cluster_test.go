package main

import (
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsserver"
)

// A nats-server that is in the routes of another one has stopped.
func TestDoctorMissesServer(t *testing.T) {
	t.Parallel()
	cluster := server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: server.RANDOM_PORT, PoolSize: -1}
	seed := natsserver.Start(t, server.Options{ServerName: "seed", Cluster: cluster})
	address := seed.ClusterAddr().String()
	other := natsserver.Start(t, server.Options{ServerName: "other", Cluster: cluster, Routes: server.RoutesFromStr("nats://" + address),
		HTTPHost: "127.0.0.1", HTTPPort: server.RANDOM_PORT})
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
