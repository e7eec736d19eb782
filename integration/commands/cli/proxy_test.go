//go:build slow

package cli_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testenv/rawconn"
	"vigil/internal/testkit/pki"
)

// startProxy starts vigil proxy on any free port, and returns its first line.
func startProxy(t *testing.T, env []string, args ...string) (p *process, line string) {
	t.Helper()
	p = start(t, env, "", append([]string{"proxy", "--listen", "0", "--within", "1m"}, args...)...)
	p.stdout.awaitText(t, "\n")
	return p, strings.TrimSpace(p.stdout.String())
}

const proxyLogin = "CONNECT {\"name\":\"orders\",\"verbose\":false,\"auth_token\":\"secret\"}\r\nSUB a 1\r\nPING\r\n"

func TestProxyLogsALoss(t *testing.T) {
	t.Parallel()
	b := natstest.Start(t)
	p, url := startProxy(t, nil, "-s", b.URL(), "--health", "0", "--name", "sidecar")
	if !regexp.MustCompile(`^nats://127\.0\.0\.1:\d+$`).MatchString(url) {
		t.Fatalf("printed %q", url)
	}
	rawconn.Dial(t, url).Exchange(t, proxyLogin, "PONG")
	p.stderr.awaitText(t, "orders: connected")
	b.Reset(t)
	p.stderr.awaitText(t, "reset by peer")
	health := regexp.MustCompile(`http://\S+`).FindString(p.stderr.String())
	if status, text := ask(t, http.MethodGet, health+"/readyz", ""); status != http.StatusServiceUnavailable {
		t.Errorf("readyz without the client: %d %s", status, text)
	}

	c := rawconn.Dial(t, url)
	c.Exchange(t, proxyLogin, "PONG\r\n")
	go c.Line() // answers the proxy's PINGs, until the test closes the connection
	p.stderr.awaitText(t, "may be missing")
	_, metrics := ask(t, http.MethodGet, health+"/metrics", "")
	for _, want := range []string{"\nvigil_proxy_clients 1\n", `vigil_client_reconnects_total{client="proxy",name="sidecar"} 1`} {
		if !strings.Contains(metrics, want) {
			t.Errorf("no %q in\n%s", want, metrics)
		}
	}
	if log := p.stderr.String(); strings.Contains(log, "warning") || strings.Contains(log+metrics, "secret") {
		t.Errorf("log:\n%s", log)
	}
}

func TestProxyPrintsJSONAndWarns(t *testing.T) {
	t.Parallel()
	p, line := startProxy(t, nil, "-s", natsserver.Start(t, server.Options{}).ClientURL(), "--json", "--listen", "0.0.0.0:0")
	var listening record
	testenv.Must(t, json.Unmarshal([]byte(line), &listening))
	if listening.Type != "listening" || !strings.HasPrefix(listening.Server, "nats://127.0.0.1:") {
		t.Fatalf("printed %s", line)
	}
	rawconn.Dial(t, listening.Server).Exchange(t, proxyLogin, "PONG")
	p.stderr.awaitText(t, `"client":"orders"`)
	p.stderr.awaitText(t, "other machines can reach")
	for line := range strings.Lines(p.stderr.String()) {
		if strings.HasSuffix(line, "\n") && !json.Valid([]byte(line)) {
			t.Errorf("not JSON: %s", line)
		}
	}
}

func TestProxyRefusesWrongSettings(t *testing.T) {
	t.Parallel()
	taken := natsserver.Start(t, server.Options{}).Addr().String()
	for _, c := range []struct {
		args   string
		status int
		want   string
	}{
		{"--listen 0", 2, "--server"},
		{"-s " + taken + " --listen 0 --expect orders", 2, "--health"},
		{"-s " + taken + " --check --health x:y", 2, "--health"},
		{"--listen 0 -s " + taken + ",wss://u:secret@127.0.0.1:1", 2, "WebSocket"},
		{"--listen 0 -s nats://u:secret@127.0.0.1:x", 2, "127.0.0.1"},
		{"-s " + taken + " --listen localhost", 2, "HOST:PORT"},
		{"-s " + taken + " --listen " + taken, 1, "--listen"},
		{"-s " + taken + " --listen 0 --health " + taken, 1, "--health"},
	} {
		stdout, stderr := run(t, c.status, strings.Fields("proxy "+c.args)...)
		if stdout != "" || !strings.Contains(stderr, c.want) || strings.Contains(stderr, "secret") {
			t.Errorf("%s: %s%s", c.args, stdout, stderr)
		}
	}
}

func TestProxyCheck(t *testing.T) {
	t.Parallel()
	works, down := natsserver.Start(t, server.Options{Authorization: "secret"}).ClientURL(), testenv.RefusingURL(t)
	taken := natsserver.Start(t, server.Options{}).Addr().String() // as by a proxy that runs
	stdout, _ := run(t, 0, "proxy", "--check", "-s", down, "-s", works, "--listen", taken, "--health", taken)
	if want := "cannot connect to " + down + ": connection refused\n" + works + " answers, without TLS\n"; stdout != want {
		t.Errorf("got %q, want %q", stdout, want)
	}
	stdout, _ = run(t, 1, "proxy", "--check", "--json", "-s", down)
	var result record
	if err := json.Unmarshal([]byte(stdout), &result); err != nil || result.Server != down || result.Error == "" {
		t.Errorf("got %q: %v", stdout, err)
	}
}

// Reading any of these logins would fail.
func TestProxyTakesSettingsButNoLogin(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	url := natsserver.Start(t, server.Options{TLSConfig: ca.Server("127.0.0.1"), TLSTimeout: 60, AuthTimeout: 60, Authorization: "secret"}).ClientURL()
	missing := filepath.Join(t.TempDir(), "secret")
	context := writeConf(t, filepath.Join(t.TempDir(), "context.json"),
		fmt.Sprintf(`{"url":%q,"ca":%q,"creds":%q,"token":"env://MISSING","nsc":"nsc://secret"}`, url, ca.WriteCA(), missing))
	for name, env := range map[string][]string{
		"context":   {"NATS_CONTEXT=" + context},
		"variables": {"NATS_URL=" + strings.Replace(url, "//", "//secret@", 1), "NATS_CA=" + ca.WriteCA(), "NATS_CREDS=" + missing, "NATS_PASSWORD=env://MISSING"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, url := startProxy(t, env)
			rawconn.Dial(t, url).Exchange(t, proxyLogin, "PONG")
			rawconn.Dial(t, url).Exchange(t, "CONNECT {}\r\nPING\r\n", "Authorization Violation")
			p.stderr.awaitText(t, "Authorization Violation")
			if log := p.stderr.String(); strings.Contains(log, "secret") {
				t.Errorf("log:\n%s", log)
			}
		})
	}
}

func TestProxyLetsDataLeaveAfterSIGTERM(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no SIGTERM")
	}
	t.Parallel()
	b := natstest.Start(t)
	p, url := startProxy(t, nil, "-s", b.URL())
	c := rawconn.Dial(t, url)
	c.Exchange(t, proxyLogin, "PONG")
	p.stderr.awaitText(t, "orders: connected")
	const count, size = 100, 1000
	b.Bandwidth(t, 2*count*size)
	testenv.Must(t, c.Send(strings.Repeat(fmt.Sprintf("PUB a %d\r\n%s\r\n", size, strings.Repeat("x", size)), count)))
	testenv.Must(t, p.cmd.Process.Signal(syscall.SIGTERM))
	returned := 0 // so they have passed the slow link in both directions
	for line, err := c.Line(); err == nil; line, err = c.Line() {
		returned += strings.Count(line, "MSG a")
	}
	c.Close()
	p.wantStatus(t, 0)
	if returned != count {
		t.Errorf("%d of %d messages have returned", returned, count)
	}
}
