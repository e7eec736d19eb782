//go:build slow

package proxy

import (
	"fmt"
	"strings"
	"testing"

	natsd "github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testenv/rawconn"
)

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
