//go:build slow

package conformance

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

func TestLeafAtTheHubsLimitOfSubscriptions(t *testing.T) {
	hub := startHub(t, "accounts { A { limits { max_subs: 30 }, users [{user: a, password: x}] } }\nno_auth_user: a", "")
	b, log := startLeaf(t, leafConfig(t, hub.remote("a:x@", "")))
	p := newLeafPair(t, b.URL(), hub.ClientURL())
	subs := []*nats.Subscription{p.subscribe(p.leaf, "first", "")}
	for i := range 40 {
		p.subscribe(p.leaf, fmt.Sprint("more.", i), "")
	}
	p.expect(p.hub, "first", subs, 1)
	if text := log.String(); strings.Count(text, "maximum subscriptions exceeded") != 1 || strings.Contains(text, "lost the hub") {
		t.Errorf("want one warning, and no lost connection:\n%s", text)
	}
}

func TestLastErrorOfALeafNodeIsTheCause(t *testing.T) {
	hub, log := startLeaf(t, hubConfig(t, "", ""))
	leaf, _ := dialLeafPort(t, hub.LeafAddr().String(), `"name":"edge"`)
	leaf.write("-ERR 'harmless'\r\nPING\r\n")
	leaf.linesUntil(t, "PONG\n")
	leaf.write("-ERR 'fatal'\r\n")
	testenv.Must(t, leaf.Conn.Close())
	log.await(t, "lost a leaf node", 1)
	before, after, _ := strings.Cut(log.String(), "lost a leaf node")
	if !strings.Contains(before, "harmless") || !strings.Contains(after, "fatal") {
		t.Errorf("the log:\n%s", log)
	}
}

// The hub answers a trace to a forbidden destination with a permissions violation, and keeps the connection.
func TestLeafStaysAfterAPermissionsViolation(t *testing.T) {
	natsserver.Need(t, "2.12", "the check of a trace's destination")
	hub := startHub(t, `accounts { A { users [{user: a, password: x}, {user: edge, password: x, permissions {publish {deny: secret}, subscribe {deny: secret}}}] } }
		no_auth_user: a`, "")
	b, log := startLeaf(t, leafConfig(t, hub.remote("edge:x@", "")))
	p := newLeafPair(t, b.URL(), hub.ClientURL())
	p.subscribe(p.hub, "traced", "")
	p.sync()
	testenv.Must(t, p.leaf.PublishMsg(&nats.Msg{Subject: "traced", Header: nats.Header{"Nats-Trace-Dest": {"secret"}}}))
	p.sync()
	if text := log.String(); !strings.Contains(text, "Permissions Violation") || strings.Contains(text, "lost the hub") {
		t.Errorf("want a warning, and no lost connection:\n%s", text)
	}
}

func TestLeafNamesTheRemedyForARefusal(t *testing.T) {
	hub := startHub(t, `cluster { name: north, listen: "127.0.0.1:-1" }`, "")
	_, log := startLeaf(t, leafConfig(t, "server_name: north\n"+hub.remote("", "")))
	log.await(t, "server_name is the name of the hub's cluster", 1)

	hub = startHub(t, "", `min_version: "99.0.0"`)
	_, log = startLeaf(t, leafConfig(t, hub.remote("", "")))
	log.await(t, "the hub's min_version is above", 1)
}

func TestLeafWithSpacesInItsName(t *testing.T) {
	hub := startHub(t, "", "")
	cfg := leafConfig(t, hub.remote("", ""))
	cfg.Name = "north 1"
	b, _ := startLeaf(t, cfg)
	newLeafPair(t, b.URL(), hub.ClientURL())
}

func TestLeafNodeGetsAnErrorForBadInput(t *testing.T) {
	hub, _ := startLeaf(t, hubConfig(t, "max_payload: 4", ""))
	for input, want := range map[string]string{
		"LMSG a 5\r\nlarge\r\n": "Maximum Payload Violation",
		"SUB a 1\r\n":           "Unknown Protocol Operation",
	} {
		leaf, _ := dialLeafPort(t, hub.LeafAddr().String(), `"name":"edge"`)
		leaf.write(input)
		leaf.linesUntil(t, want)
		_ = leaf.Conn.Close()
	}
}

// A leaf node reads the hub's limit only in the handshake, so it must reconnect.
func TestLeafNodeGetsAReloadedMaxPayload(t *testing.T) {
	cfg := hubConfig(t, "max_payload: 1000", "")
	hub, _ := startLeaf(t, cfg)
	leaf, _ := dialLeafPort(t, hub.LeafAddr().String(), `"name":"edge"`)
	leaf.write("PING\r\n")
	leaf.linesUntil(t, "PONG")
	cfg.MaxPayload = 2000
	testenv.Must(t, hub.Reload(cfg))
	testenv.Must(t, leaf.Conn.SetDeadline(time.Now().Add(patience)))
	if _, err := io.Copy(io.Discard, leaf.Conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the leaf node keeps the old limit")
	}
	if _, info := dialLeafPort(t, hub.LeafAddr().String(), `"name":"edge"`); !strings.Contains(info, `"max_payload":2000`) {
		t.Errorf("the next connection gets %s", info)
	}
}
