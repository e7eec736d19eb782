package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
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
	leaf.linesUntil(t, "PONG")
	leaf.write("-ERR 'fatal'\r\n")
	testenv.Must(t, leaf.Conn.Close())
	log.await(t, "lost a leaf node", 1)
	before, after, _ := strings.Cut(log.String(), "lost a leaf node")
	if !strings.Contains(before, "harmless") || !strings.Contains(after, "fatal") {
		t.Errorf("the log:\n%s", log)
	}
}
