package proxy

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	natsd "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/client/search"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsclient"
	"vigil/internal/testsupport/testenv/natsserver"
	"vigil/internal/testsupport/testenv/rawconn"
)

// hasFailed reports whether a server comes last because of a failure.
func (p *running) hasFailed(s *fakeServer) bool {
	l := p.dialer.servers
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.failures[strings.TrimPrefix(s.url, "nats://")].at.IsZero()
}

func TestWhichLoginsBlameTheServer(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"Authorization Violation":                     false,
		"User Authentication Expired":                 false,
		"maximum control line exceeded":               false,
		"maximum connections exceeded":                true,
		"maximum account active connections exceeded": true,
		"attempted to connect to route port":          true,
		"Secure Connection - TLS Required":            true,
		authTimeout:                                   true,
	} {
		s := startFake(t, plainInfo, nil)
		p := start(t, Config{Servers: s.url})
		answerPings(s.login(t, p)) // the proxy does not check a server that has a client
		p.awaitClients(t, 1)
		client := rawconn.Dial(t, p.url)
		testenv.Must(t, client.Send(hello+"PING\r\n"))
		server := s.accept(t)
		awaitLine(t, server, "PING")
		testenv.Must(t, server.Send("-ERR '"+text+"'\r\n"))
		server.Close()
		readRest(t, client)
		if got := p.hasFailed(s); got != want {
			t.Errorf("%s: the server comes last: %v", text, got)
		}
		if got := p.dialer.servers.wasFull(strings.TrimPrefix(s.url, "nats://")); got != strings.Contains(text, "connections") {
			t.Errorf("%s: the server counts as full: %v", text, got)
		}
	}
}

// With their own logins, these ports refuse a client as if its password were wrong.
func TestPortsForServersAreSkipped(t *testing.T) {
	t.Parallel()
	leafPort := testenv.Port(t)
	s := natsserver.Start(t, natsd.Options{
		Accounts: []*natsd.Account{natsd.NewAccount("SYS")}, SystemAccount: "SYS",
		Cluster:  natsd.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: -1, Username: "route", Password: "p"},
		Gateway:  natsd.GatewayOpts{Name: "c", Host: "127.0.0.1", Port: -1, Username: "gateway", Password: "p"},
		LeafNode: natsd.LeafNodeOpts{Host: "127.0.0.1", Port: leafPort, Username: "leaf", Password: "p"},
	})
	wrong := []string{s.ClusterAddr().String(), s.GatewayAddr().String(), fmt.Sprint("127.0.0.1:", leafPort)}
	for _, address := range wrong {
		wantCheck(t, Config{Servers: address}, "port for clients")
	}
	p := start(t, Config{Servers: strings.Join(wrong, ",") + "," + s.ClientURL()})
	wantEcho(t, connect(t, p.url))
}

func TestClientThatEndsEarlyBlamesOnlyASlowServer(t *testing.T) {
	closed, refused := &connection.Loss{Cause: connection.CauseClosed}, &connection.Loss{Text: "Authorization Violation"}
	if (failedLogin{}).blamesServer() || (failedLogin{loss: &connection.Loss{Text: authTimeout}}).blamesServer() {
		t.Error("a port check blames the server")
	}
	login := failedLogin{hasPinged: true}
	if !login.wasImpatient(true, closed, time.Millisecond) || !login.wasImpatient(false, refused, time.Millisecond) {
		t.Error("a server that answers at once stays blamed")
	}
	if login.wasImpatient(true, closed, 3*time.Second) || login.wasImpatient(false, closed, time.Millisecond) {
		t.Error("a server that answers late, or never, is not blamed")
	}
}

// The second server lacks the user. A client without the proxy would continue with the third.
func TestFailoverPassesAServerThatRefusesAWorkingLogin(t *testing.T) {
	t.Parallel()
	first := startFake(t, plainInfo, nil)
	second, third := natsserver.Start(t, natsd.Options{Authorization: "other", AuthTimeout: 60}), natsserver.Start(t, natsd.Options{})
	p := start(t, Config{Servers: first.url})
	client, server := first.login(t, p)
	p.awaitClients(t, 1)
	l := p.dialer.servers
	l.announce([]string{second.Addr().String(), third.Addr().String()}, "", nil)
	l.markSilent(third.Addr().String()) // so it comes after the second
	first.isSilent.Store(true)
	server.Close()
	readRest(t, client)
	testenv.Eventually(t, "a login", func() bool {
		c := rawconn.Dial(t, p.url)
		defer c.Close()
		awaitLine(t, c, "INFO")
		testenv.Must(t, c.Send(hello+"PING\r\n"))
		return strings.HasPrefix(awaitLine(t, c, ""), "PONG")
	})
}

func TestServerThatHasFailedIsTriedAgain(t *testing.T) {
	l, now := &serverList{failures: map[string]failure{"main": {inLogin: true}}}, time.Now()
	firstAt := func(at time.Time) string {
		return l.sortByHealth([]search.Target{{Address: "main"}, {Address: "standby"}}, at)[0].Address
	}
	for _, seconds := range []time.Duration{10, 20, 40, 80, 160, 320, 600, 600} {
		l.failures["main"] = l.failures["main"].add(now).add(now) // two clients
		l.markWorking("main", 0, false)                           // the INFO for a third one
		now = now.Add(seconds * time.Second)
		if before, after := firstAt(now.Add(-1)), firstAt(now); before != "standby" || after != "main" {
			t.Fatalf("%s comes first before %d s, and then %s", before, seconds, after)
		}
	}
}

func TestShuffleSpreadsTheClients(t *testing.T) {
	t.Parallel()
	a, b := natsserver.Start(t, natsd.Options{}), natsserver.Start(t, natsd.Options{})
	p := start(t, Config{Servers: a.ClientURL() + "," + testenv.RefusingURL(t) + "," + b.ClientURL(), Shuffle: true})
	clients := make(map[string]int)
	testenv.Eventually(t, "20 clients at each server", func() bool {
		nc := connect(t, p.url)
		defer nc.Close()
		clients[nc.ConnectedServerId()]++
		return clients[a.ID()] >= 20 && clients[b.ID()] >= 20
	})
}

func TestHintForAClientThatWantsTLS(t *testing.T) {
	t.Parallel()
	p := start(t, Config{Servers: startFake(t, plainInfo, nil).url})
	for range 3 {
		if _, err := natsclient.Connect(p.url, nats.Secure(new(tls.Config))); !errors.Is(err, nats.ErrSecureConnWanted) {
			t.Fatal(err)
		}
	}
	p.awaitLog(t, "perhaps because it wants TLS")
	testenv.Must(t, p.stop())
	if n := strings.Count(p.log(), "wants TLS"); n != 1 {
		t.Errorf("%d hints", n)
	}
}

func TestClientDoesNotSeeAFullServer(t *testing.T) {
	t.Parallel()
	full := startFake(t, plainInfo+"-ERR 'maximum connections exceeded'\r\n", nil)
	p := start(t, Config{Servers: full.url + "," + natsserver.Start(t, natsd.Options{}).ClientURL()})
	p.awaitLog(t, " answers")
	testenv.Eventually(t, "a client that has skipped it", func() bool { // a late INFO changes the order
		c := rawconn.Dial(t, p.url)
		defer c.Close()
		isOther := !strings.Contains(awaitLine(t, c, "INFO"), `"fake"`)
		return isOther && strings.Contains(p.log(), "cannot connect to "+full.url+": server error")
	})
}

func TestLoginWithoutAnAnswerIsNotReady(t *testing.T) {
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url, Heartbeat: heartbeat.Within(5 * time.Second)})
	client := rawconn.Dial(t, p.url)
	testenv.Must(t, client.Send(hello+"PING\r\n"))
	server := s.accept(t)
	awaitLine(t, server, "PING")
	awaitLine(t, server, "PING") // the proxy's own, because the login is slow
	client.Close()
	p.awaitReady(t, http.StatusServiceUnavailable, "the client has given up")
}

func TestLameDuckThatClosesFirstKeepsItsCause(t *testing.T) {
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url})
	_, server := s.login(t, p)
	testenv.Must(t, server.Send("INFO {\"ldm\":true}\r\n"))
	server.Close()
	if e := p.events.Next(t, connection.EventLost); e.Loss.Cause != connection.CauseLameDuck {
		t.Error(e)
	}
}
