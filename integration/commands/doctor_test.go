//go:build slow

package commands_test

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// thisHost is the address at which other hosts reach this one.
const thisHost = "10.77.0.1"

// diagnosis has the fields of `vigil doctor --json` that these tests need.
type diagnosis struct {
	Status   string `json:"status"`
	Findings []struct {
		Kind   string `json:"kind"`
		Client struct {
			Name   string `json:"name"`
			Server string `json:"server"`
		} `json:"client"`
	} `json:"findings"`
	Subscribers []struct {
		Name string `json:"name"`
	} `json:"subscribers"`
}

// diagnose runs `vigil doctor numbers`.
func diagnose(t *testing.T, args ...string) (d diagnosis, status int) {
	t.Helper()
	p := rig.StartProgram(t, nil, "vigil", append([]string{"doctor", "numbers", "--json"}, args...)...)
	status = p.Status(t)
	testenv.Must(t, json.Unmarshal([]byte(p.Out.String()), &d))
	return d, status
}

// The host of a subscriber vanishes. Its broker still shows a healthy connection without queued messages. vigil doctor
// detects the problem, in a cluster also from another member.
func TestDoctorFindsDeafSubscriber(t *testing.T) {
	t.Parallel()
	rig.NeedPackets(t)
	// deaf starts a subscriber on its own host. When doctor has seen it, with the status 0, the host vanishes.
	deaf := func(t *testing.T, url string, args ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
		defer cancel()
		site, err := fault.NewSite(fault.PacketsDropped)
		testenv.Must(t, err)
		t.Cleanup(func() { testenv.Must(t, site.Close()) })
		host, err := site.Host()
		testenv.Must(t, err)
		p, err := fault.StartProcess(ctx, fault.Command{Host: host, Env: []string{rig.ClientEnv + "=" + url}})
		testenv.Must(t, err)
		t.Cleanup(p.Kill)
		testenv.Eventually(t, "the subscriber is seen", func() bool {
			d, status := diagnose(t, args...)
			return status == 0 && len(d.Subscribers) == 1 && d.Subscribers[0].Name == rig.ClientName
		})
		testenv.Must(t, site.Cut(fault.Both))
	}
	found := func(t *testing.T, d diagnosis, status int, server string) {
		t.Helper()
		if status != 2 || d.Status != "critical" || d.Findings[0].Kind != "deaf" || d.Findings[0].Client.Name != rig.ClientName ||
			d.Findings[0].Client.Server != server {
			t.Errorf("status %d, %+v; want 2, and that %s at %s is deaf", status, d, rig.ClientName, server)
		}
	}
	t.Run("cluster", func(t *testing.T) {
		site, err := fault.NewSite(fault.PacketsDropped) // it creates the address thisHost
		testenv.Must(t, err)
		t.Cleanup(func() { testenv.Must(t, site.Close()) })
		o := server.Options{Host: thisHost}
		members := natsserver.StartCluster(t, o, o, o)
		deaf(t, members[1].ClientURL(), "-s", members[0].ClientURL())
		d, status := diagnose(t, "-s", members[0].ClientURL(), "--probe")
		found(t, d, status, members[1].Name())
	})
	t.Run("vigil", func(t *testing.T) {
		site, err := fault.NewSite(fault.PacketsDropped)
		testenv.Must(t, err)
		t.Cleanup(func() { testenv.Must(t, site.Close()) })
		b, err := broker.Start(broker.Config{Host: thisHost, Port: broker.RandomPort, MonitorHost: thisHost, MonitorPort: broker.RandomPort})
		testenv.Must(t, err)
		t.Cleanup(func() { testenv.Must(t, b.Shutdown(context.Background())) })
		monitor := "http://" + b.MonitorAddr().String()
		deaf(t, b.URL(), "--monitor", monitor)
		d, status := diagnose(t, "-s", b.URL(), "--monitor", monitor, "--probe")
		found(t, d, status, b.Name())
	})
}
