//go:build slow

package proxy

import (
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	natsd "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testenv/rawconn"
	"vigil/internal/testkit/faultproxy"
)

func TestNoServerAndThenOne(t *testing.T) {
	t.Parallel()
	b := natstest.Start(t)
	b.Kill(t)
	began := time.Now()
	p := start(t, Config{Servers: b.URL()})
	p.awaitReady(t, http.StatusServiceUnavailable, "connection refused")
	live, _ := p.get("livez")
	// The alert Deaf needs this metric.
	if deaf := p.metric(t, "deaf_for_seconds", ""); deaf <= 0 || deaf > time.Since(began).Seconds() || live != http.StatusOK {
		t.Errorf("deaf for %v s, livez %d", deaf, live)
	}
	c := rawconn.Dial(t, p.url)
	b.Restart(t)
	c.Exchange(t, hello+"PING\r\n", "PONG")
	p.awaitReady(t, http.StatusOK, b.URL())
}

func TestServerIsCheckedWithoutAClient(t *testing.T) {
	testenv.NeedLong(t)
	t.Parallel()
	b := natstest.Start(t)
	p := start(t, Config{Servers: b.URL()})
	p.awaitReady(t, http.StatusOK, "")
	b.Crash(t)
	p.awaitReady(t, http.StatusServiceUnavailable, "no INFO")
	b.Restart(t)
}

func TestClientThatHangsIsNotReady(t *testing.T) {
	t.Parallel()
	p := start(t, Config{Servers: natstest.Start(t).URL()})
	c := login(t, p.url, "SUB a 1\r\n")
	p.awaitReady(t, http.StatusServiceUnavailable, "the client does not answer PINGs")
	if deaf, hangs := p.metric(t, "deaf_for_seconds", ""), p.metric(t, "hangs_for_seconds", ""); deaf != 0 || hangs == 0 {
		t.Errorf("deaf for %v s, hangs for %v s", deaf, hangs)
	}
	inBackground(func() { countLines(c, "") })
	p.awaitReady(t, http.StatusOK, "")
}

func TestRefusedLoginIsNotReady(t *testing.T) {
	t.Parallel()
	p := start(t, Config{Servers: natsserver.Start(t, natsd.Options{Username: "shop", Password: "secret"}).ClientURL()})
	testenv.Eventually(t, "a refused login", func() bool { // on a busy machine, the server's timeout may come first
		_, err := natsclient.Connect(p.url)
		return errors.Is(err, nats.ErrAuthorization)
	})
	p.awaitReady(t, http.StatusServiceUnavailable, "Authorization Violation")
	nc := connect(t, p.url, nats.UserInfo("shop", "secret"))
	p.awaitClients(t, 1)
	nc.Close()
	p.awaitClients(t, 0)
	p.awaitReady(t, http.StatusOK, "")
}

func TestFullServerIsNotReadyUntilTheClientGivesUp(t *testing.T) {
	t.Parallel()
	s := natsserver.Start(t, natsd.Options{MaxConn: 1})
	connect(t, s.ClientURL())
	p := start(t, Config{Servers: s.ClientURL()})
	readRest(t, rawconn.Dial(t, p.url))
	p.awaitReady(t, http.StatusServiceUnavailable, "maximum connections exceeded")
	p.status.forgetAbsent(time.Now().Add(2 * forgetAfter))
	if r := p.Report(); r.Status.Loss != nil {
		t.Errorf("still reported: %v", r.Status.Loss)
	}
}

func TestHealthFollowsAClient(t *testing.T) {
	t.Parallel()
	var cfg natstest.Config
	cfg.DropPackets = faultproxy.CheckDropPackets() == nil
	b := natstest.Start(t, cfg)
	p := start(t, Config{Servers: b.URL(), Heartbeat: heartbeat.Within(time.Second)}) // TCP needs time to send a PING again
	p.awaitReady(t, http.StatusOK, "")                                                // before the first client
	nc := connect(t, p.url)
	wantEcho(t, nc)
	testenv.Eventually(t, "counted and confirmed messages", func() bool {
		r := p.Report()
		isConfirmed := r.Status.State == connection.StateConnected && r.Status.Unconfirmed.Messages == 0
		return r.Stats.InMessages == 1 && r.Stats.OutMessages == 1 && r.Stats.Connections > 0 && isConfirmed
	})

	b.Crash(t)
	p.awaitReady(t, http.StatusServiceUnavailable, `"reconnecting"`)
	if p.metric(t, "connected", "") != 0 || p.metric(t, "deaf_for_seconds", "") <= 0 {
		t.Error("the alert Deaf cannot fire")
	}
	if cfg.DropPackets && p.metric(t, "losses_total", `cause="host_gone"`) != 1 {
		t.Error("the alert BrokerVanished cannot fire")
	}
	if servers := slices.Collect(maps.Values(p.Report().LostServers)); !slices.Contains(servers, b.URL()) {
		t.Errorf("the alert cannot name the server: %q", servers)
	}

	nc.Close() // the program gives up
	p.awaitClients(t, 0)
	b.Restart(t)
	p.status.forgetAbsent(time.Now())
	p.awaitReady(t, http.StatusServiceUnavailable, `"reconnecting"`)
	p.status.forgetAbsent(time.Now().Add(2 * forgetAfter))
	p.awaitLog(t, "orders: the client has not reconnected")
	p.awaitReady(t, http.StatusOK, "")
	if _, text := p.get("metrics"); !strings.Contains(text, "\nvigil_proxy_missing_clients 1\n") {
		t.Errorf("the alert ProgramMissing cannot fire:\n%s", text)
	}
	connect(t, p.url)
	testenv.Eventually(t, "no missing client", func() bool { return p.status.census().missing == 0 })
}

func TestClientThatEndsIsNoLoss(t *testing.T) {
	t.Parallel()
	p := start(t, Config{Servers: natstest.Start(t).URL()})
	nc := connect(t, p.url)
	p.awaitClients(t, 1)
	nc.Close()
	p.awaitLog(t, "orders: disconnected")
	if r := p.Report(); r.Stats.Losses > 0 || r.Status.State != connection.StateConnected || p.Clients() > 0 {
		t.Errorf("%+v", r)
	}
}
