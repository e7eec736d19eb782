//go:build slow

package install_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"vigil/internal/lab/natsjs"
	"vigil/internal/testenv"
)

// The Node example survives a power loss of its server with the packaged proxy, and Prometheus fires only BrokerVanished.
func checkPowerLoss(t *testing.T, clone shell) {
	if _, err := exec.LookPath("prometheus"); err != nil {
		unsupported(t, requirePrometheus, err)
	}
	modules, err := natsjs.Install(t.Context())
	if err != nil {
		unsupported(t, requireNode, err)
	}
	// The machine has no network for npm, and only the programs below /usr.
	testenv.Must(t, os.CopyFS(filepath.Join(clone.dir, "node_modules"), os.DirFS(filepath.Join(modules, "node_modules"))))
	clone.run(t, "sh", "-c", `cp "$(node --print process.execPath)" "$(command -v prometheus)" "$(command -v promtool)" bin`)

	m := boot(t, clone.dir)
	m.run(t, "/clone", "sh integration/commands/install/testdata/cluster.sh")
	m.run(t, "/clone/dist", commandsOf(t, installPage, "The proxy as a service", 2)[0])
	m.run(t, "/root", `cp -r /usr/share/vigil/examples/node/main.mjs /clone/node_modules .
		systemd-run --same-dir --unit example --property Wants=vigil-proxy.service --property After=vigil-proxy.service /clone/bin/node main.mjs
		sed 's/targets: .*/targets: ["127.0.0.1:8223"]/' /usr/share/vigil/examples/prometheus.yml >prometheus.yml
		systemd-run --same-dir /clone/bin/prometheus --config.file prometheus.yml --storage.tsdb.path data --web.listen-address 127.0.0.1:9090`)
	const output = "journalctl --output cat -u example"
	m.await(t, output+" | grep 'received ticks.node'")
	m.awaitSamples(t, "vigil_proxy_clients", 6)
	m.checkAlerts(t)

	// The switch drops the host's packets first, so no FIN or RST arrives.
	server := strings.TrimSpace(m.run(t, "/", output+" | sed -n 's/^connected to //p'"))
	m.run(t, "/", fmt.Sprintf("ip link set %[1]s nomaster; systemctl kill --signal KILL %[1]s", server))
	m.await(t, output+" | grep -A1 '^reconnected to' | grep 'received ticks.node'")
	other := map[string]string{"n1": "n2", "n2": "n3", "n3": "n1"}[server]
	m.await(t, "vigil pub --server "+other+" ticks.test hello && "+output+" | grep 'received ticks.test hello'")

	// 30 samples are 2.5 minutes. An alert with a longer "for" would still be pending then.
	m.awaitSamples(t, `ALERTS{alertname="BrokerVanished",alertstate="firing"}`, 30)
	m.checkAlerts(t, "BrokerVanished")
	if log := m.run(t, "/", output); strings.Count(log, "reconnected to") != 1 {
		t.Errorf("want one reconnect:\n%s", log)
	}
	m.run(t, "/", "curl --fail http://127.0.0.1:8223/readyz")

	// One transaction stops both units, as at a shutdown. "systemctl stop A B" has two, and so does not wait for After=.
	m.run(t, "/", `systemd-run -p Type=oneshot -p "Conflicts=vigil-proxy.service example.service" -p After=vigil-proxy.service true`)
	m.await(t, output+" | grep -x drained")
	m.run(t, "/", `test "$(systemctl is-active vigil-proxy example | uniq)" = inactive`)
	t.Log(m.run(t, "/", "journalctl --output cat -u vigil-proxy; "+output+" | grep -C2 ^reconnected"))
}

// query returns a command that prints one line for each result of a query.
func query(expression string) string {
	return "/clone/bin/promtool query instant http://127.0.0.1:9090 '" + expression + "'"
}

// awaitSamples waits until Prometheus has n samples of a series with the value 1. Each sample has its own timeout.
func (m machine) awaitSamples(t *testing.T, series string, n int) {
	t.Helper()
	for i := range n {
		m.await(t, query(fmt.Sprintf("sum_over_time(%s[1h]) > %d", series, i))+" | grep '=>'")
	}
}

// checkAlerts fails the test if an alert that is not allowed has ever fired, or is pending now.
func (m machine) checkAlerts(t *testing.T, allowed ...string) {
	t.Helper()
	others := fmt.Sprintf(`ALERTS{alertname!~%[1]q} or count_over_time(ALERTS{alertname!~%[1]q,alertstate="firing"}[1h])`, strings.Join(allowed, "|"))
	if got := strings.TrimSpace(m.run(t, "/", query(others))); got != "" {
		t.Errorf("want no alerts except %v, got:\n%s", allowed, got)
	}
}
