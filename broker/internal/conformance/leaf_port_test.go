package conformance

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testenv"
)

// hubConfig returns the configuration of a broker with a leaf port, with times that suit a slow machine.
func hubConfig(t testing.TB, text, leafKeys string) broker.Config {
	cfg := leafConfig(t, fmt.Sprintf("%s\nleafnodes { listen: \"127.0.0.1:-1\"\n%s }", text, leafKeys))
	p := cfg.LeafPort
	if p.AuthTimeout, p.DetectionTime = patience, patience; p.TLS != nil {
		p.TLS.Timeout = patience
	}
	return cfg
}

// dialLeafPort sends a CONNECT with more fields. It returns the connection, and the answer: INFO or -ERR.
func dialLeafPort(t *testing.T, addr, fields string) (*rawClient, string) {
	t.Helper()
	c := dialRaw(t, addr)
	_, err := c.line()
	testenv.Must(t, err)
	c.write(`CONNECT {"headers":true,"remote_account":"$G",` + fields + "}\r\n")
	answer, err := c.line()
	testenv.Must(t, err)
	return c, answer
}

// linesUntil reads up to a line that contains text, and returns all lines.
func (c *rawClient) linesUntil(t *testing.T, text string) (lines string) {
	t.Helper()
	for !strings.Contains(lines, text) {
		line, err := c.line()
		if err != nil {
			t.Fatalf("no %q: %v, after:\n%s", text, err, lines)
		}
		lines += line + "\n"
	}
	return lines
}

// The broker enforces permissions even if the leaf node ignores them.
func TestLeafPortPermissions(t *testing.T) {
	cfg := hubConfig(t, `no_auth_user: app, authorization { users [ {user: app, password: x}, {user: edge, password: x, permissions {
		publish { allow: ["up.>", "$JS.hub.API.INFO"], deny: "up.no" }, subscribe { allow: "down.>", deny: "down.no" } } } ] }`, "")
	cfg.Participants = []broker.Participant{jetstream.New(jetstream.Config{Domain: "hub"})}
	hub, log := startLeaf(t, cfg)
	nc := dialURL(t, hub.URL())
	sub := leafPair{t: t}.subscribe(nc, "*.*", "")
	testenv.Must(t, nc.Flush())
	leaf, info := dialLeafPort(t, hub.LeafAddr().String(), `"user":"edge","pass":"x","deny_pub":["down.own"]`)
	if !strings.Contains(info, `"import":{"allow":["down.\u003e"],"deny":["down.no"]}`) {
		t.Errorf("no permissions in %s", info)
	}
	leaf.write("LS+ >\r\nLMSG up.no 0\r\n\r\nLMSG other.a 0\r\n\r\n" +
		"LMSG $JS.hub.API.INFO $JS.ACK.s.c.1.1.1.1.0@$JS.hub.API.STREAM.DELETE.A 0\r\n\r\n" +
		"LMSG $JS.hub.API.INFO $JS.ACK.s.c.1.1.1.1.0@up.yes 0\r\n\r\nLMSG up.yes 0\r\n\r\n")
	if m, err := sub.NextMsg(patience); err != nil || m.Subject != "up.yes" {
		t.Fatalf("got %+v, %v", m, err)
	}
	log.await(t, "not allowed to publish", 4)
	for subject := range strings.FieldsSeq("down.no down.own other.a _R_.a down.yes") {
		testenv.Must(t, nc.Publish(subject, nil))
	}
	if lines := leaf.linesUntil(t, "LMSG down.yes"); strings.Count(lines, "LMSG ") != 1 {
		t.Errorf("the leaf node got:\n%s", lines)
	}
}

// Each leaf node gets a part of a queue group's messages, but none from its own cluster.
func TestLeafPortQueueGroupsAndClusters(t *testing.T) {
	hub, _ := startLeaf(t, hubConfig(t, "", ""))
	var nodes []*rawClient
	for i, cluster := range []string{"x", "y", "z", "z"} {
		n, _ := dialLeafPort(t, hub.LeafAddr().String(), fmt.Sprintf(`"name":"n%d","cluster":%q`, i, cluster))
		n.write("LS+ work q 1\r\nLS+ end\r\nPING\r\n")
		n.linesUntil(t, "PONG\n")
		nodes = append(nodes, n)
	}
	nodes[3].write(strings.Repeat("LMSG work | q 0\r\n\r\n", 100) + "LMSG end 0\r\n\r\n")
	var got [3]int
	for i := range got {
		if i == 2 { // it does not get this message from its own cluster either
			nodes[0].write("LMSG end 0\r\n\r\n")
		}
		got[i] = strings.Count(nodes[i].linesUntil(t, "LMSG end"), "LMSG work | q")
	}
	if got[0] == 0 || got[1] == 0 || got[0]+got[1] != 100 || got[2] != 0 {
		t.Errorf("the leaf nodes got %v messages", got)
	}
}

func TestLeafPortClosesConnections(t *testing.T) {
	config := func(users string) broker.Config {
		return hubConfig(t, `accounts { A { users [{user: kept, password: x}, {user: replies, password: x, permissions {allow_responses: true}},
			{user: queues, password: x, permissions {subscribe {deny: "a q"}}}, `+users+`] }, $SYS { users [{user: sys, password: x}] } }`, "")
	}
	hub, log := startLeaf(t, config("{user: removed, password: x}, {user: changed, password: x}, {user: limited, password: x}"))
	dial := func(user, more string) (*rawClient, string) {
		return dialLeafPort(t, hub.LeafAddr().String(), fmt.Sprintf(`"name":%q,"user":%[1]q,"pass":"x"%s`, user, more))
	}
	for _, c := range [][3]string{
		{"sys", "", "system account"}, {"replies", "", "allow_responses"}, {"queues", "", "queue groups"},
		{"kept", `,"lang":"go"`, "leaf node port"}, {"kept", `,"is_hub":true`, "hub: true"}, {"kept", `,"deny_pub":["a..b"]`, "deny_pub"},
		{"kept", `,"deny_pub":["a.{{account-hash()}}"]`, "{{account-hash()}}"},
		{"kept", `,"headers":1`, "Authorization Violation"}, {"s3cret", `,"auth_token":"s3cret","name":"edge"`, "Authorization Violation"},
	} {
		if _, answer := dial(c[0], c[1]); !strings.HasPrefix(answer, "-ERR") || !strings.Contains(answer, c[2]) {
			t.Errorf("%q: got %s", c, answer)
		}
	}
	var closed []*rawClient
	for _, user := range []string{"removed", "changed", "limited"} {
		c, _ := dial(user, "")
		closed = append(closed, c)
	}
	old, _ := dial("kept", "")
	kept, _ := dial("kept", "")
	old.linesUntil(t, "Duplicate Remote LeafNode Connection")
	_ = old.Conn.Close()

	next := config(`{user: changed, password: y}, {user: limited, password: x, permissions {publish: a}}`)
	testenv.Must(t, hub.Reload(next))
	for _, c := range closed {
		c.linesUntil(t, "Authorization Violation")
		_ = c.Conn.Close()
	}
	if log.await(t, "lost a leaf node", 4); strings.Contains(log.String(), "s3cret") {
		t.Errorf("the log has a token:\n%s", log)
	}
	if next.LeafPort = nil; hub.Reload(next) == nil {
		t.Error("a reload has removed the port")
	}

	_, loop, _ := strings.Cut(kept.linesUntil(t, "$LDS."), "$LDS.")
	kept.write("LS+ $LDS." + strings.TrimSpace(loop) + "\r\n")
	kept.linesUntil(t, "Loop detected")
	_ = kept.Conn.Close()
}

func TestLeafPortTimeouts(t *testing.T) {
	cfg := hubConfig(t, "", "")
	cfg.LeafPort.DetectionTime, cfg.LeafPort.PausedWait = 100*time.Millisecond, 100*time.Millisecond
	hub, log := startLeaf(t, cfg)
	dialRaw(t, hub.LeafAddr().String()).write("CONNECT {\"headers\":true}\r\n")
	log.await(t, "Stale Connection", 1)

	cfg.LeafPort.AuthTimeout = 10 * time.Millisecond
	testenv.Must(t, hub.Reload(cfg))
	_, _ = io.Copy(io.Discard, dialRaw(t, hub.LeafAddr().String()).Conn.Conn) // until the broker closes it
	log.await(t, "i/o timeout", 1)
}

// nats-server before 2.15 needs both fields, and silently closes the connection if it rejects the INFO.
func TestLeafPortFirstInfo(t *testing.T) {
	hub, log := startLeaf(t, hubConfig(t, "", ""))
	c := dialRaw(t, hub.LeafAddr().String())
	info, err := c.line()
	testenv.Must(t, err)
	if !strings.Contains(info, `"leafnode_urls":[]`) || strings.Contains(info, `"client_id":0`) {
		t.Errorf("no leafnode_urls or no client_id in %s", info)
	}
	testenv.Must(t, c.Conn.Close())
	log.await(t, "ended before its login", 1)
}

// Shutdown does not wait for the handshakes, whose number is limited.
func TestLeafPortLimitsHandshakes(t *testing.T) {
	testenv.NeedAll(t)
	hub, log := startLeaf(t, hubConfig(t, "", ""))
	dialRaw(t, hub.LeafAddr().String()).write(strings.Repeat("x", 64<<10))
	log.await(t, "the first line has more than", 1)
	for range 257 {
		dialRaw(t, hub.LeafAddr().String())
	}
	log.await(t, "256 other handshakes", 1)
	testenv.Must(t, hub.Shutdown(t.Context()))
}

// A leaf node above the limit gets an -ERR, and its connection is closed. The next one gets a place that is free again.
func TestLeafPortLimitsLeafNodes(t *testing.T) {
	testenv.NeedAll(t)
	hub, log := startLeaf(t, hubConfig(t, "", ""))
	dial := func(n int) (*rawClient, string) {
		return dialLeafPort(t, hub.LeafAddr().String(), fmt.Sprintf(`"name":"n%d"`, n))
	}
	var nodes []*rawClient
	for n := range 1024 {
		c, answer := dial(n)
		if nodes = append(nodes, c); !strings.HasPrefix(answer, "INFO") {
			t.Fatalf("leaf node %d gets %s", n, answer)
		}
	}
	refused, answer := dial(1024)
	if _, err := refused.line(); !strings.Contains(answer, "maximum connections exceeded") || err != io.EOF {
		t.Errorf("got %s and then %v; want an -ERR and EOF", answer, err)
	}
	_ = nodes[0].Conn.Close()
	log.await(t, "lost a leaf node", 1)
	if !testenv.Poll(func() bool { _, answer := dial(1024); return strings.HasPrefix(answer, "INFO") }) {
		t.Error("the broker still refuses leaf nodes")
	}
	for _, c := range nodes {
		_ = c.Conn.Close()
	}
}
