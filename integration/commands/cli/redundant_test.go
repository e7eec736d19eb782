//go:build slow

package cli_test

import (
	"fmt"
	"strings"
	"testing"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv/natsclient"
)

// startTwoServers starts a cluster of two nats-servers, and returns them with the value for --server.
func startTwoServers(t *testing.T) (servers []*brokertest.Broker, urls string) {
	t.Helper()
	servers = natstest.StartCluster(t, 2)
	return servers, servers[0].URL() + "," + servers[1].URL()
}

// awaitSecondServer waits until the program is protected. It returns the server in use, and the second one.
func awaitSecondServer(t *testing.T, c *process, servers []*brokertest.Broker) (inUse, second *brokertest.Broker) {
	t.Helper()
	const protected = "protected: also subscribed at "
	c.stderr.awaitText(t, protected)
	if strings.Contains(c.stderr.String(), protected+servers[0].URL()) {
		return servers[1], servers[0]
	}
	return servers[0], servers[1]
}

// The server in use stops sending, and is then killed. Each message is printed once, in order.
func TestSubRedundant(t *testing.T) {
	t.Parallel()
	servers, urls := startTwoServers(t)
	sub := start(t, nil, "", "sub", "-s", urls, "orders", "--redundant", "--raw")
	inUse, second := awaitSecondServer(t, sub, servers)
	nc, err := natsclient.Connect(second.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	var want strings.Builder
	publishAndAwait := func(phase string) {
		t.Helper()
		for n := range 10 {
			if err := nc.Publish("orders", fmt.Append(nil, phase, n)); err != nil {
				t.Fatal(err)
			}
			fmt.Fprint(&want, phase, n, "\n")
		}
		sub.stdout.awaitText(t, want.String())
	}
	publishAndAwait("healthy")
	inUse.BlackHole(t, brokertest.Both)
	publishAndAwait("silent")
	inUse.Kill(t)
	sub.stderr.awaitText(t, "resumed: "+second.URL()+": no message was missed")
	publishAndAwait("killed")
	if got := sub.stdout.String(); got != want.String() {
		t.Errorf("got %q, want %q", got, &want)
	}
}

func TestReplyRedundant(t *testing.T) {
	t.Parallel()
	servers, urls := startTwoServers(t)
	reply := start(t, nil, "", "reply", "-s", urls, "count", "{{Count}}", "--redundant", "--queue", "", "--count", "2")
	inUse, _ := awaitSecondServer(t, reply, servers)
	nc, err := natsclient.Connect(inUse.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	for _, want := range []string{"1", "2"} { // the second server's copy is not a new request
		m, err := nc.Request("count", nil, patience)
		if err != nil || string(m.Data) != want {
			t.Fatalf("got %v, %v; want the reply %s", m, err, want)
		}
	}
	reply.wantStatus(t, 0)
}

// Without a cluster, the command receives as usual, and reports once that it is not protected.
func TestSubRedundantWithOneServer(t *testing.T) {
	t.Parallel()
	brokers(t, func(t *testing.T, url string) {
		text := start(t, nil, "", "sub", "-s", url, "a", "b", "--redundant")
		asJSON := start(t, nil, "", "sub", "-s", url, "a", "b", "--redundant", "--json")
		text.stderr.awaitText(t, "unprotected: "+url+": the server is not in a cluster\n")
		asJSON.stderr.awaitText(t, `"event":"unprotected","server":"`+url+`"`)
		asJSON.stderr.awaitText(t, `"error":"the server is not in a cluster"`)
		publishUntilReceived(t, url, "b", text, "[b] warm\n")
		if n := strings.Count(text.stderr.String(), "unprotected"); n != 1 {
			t.Errorf("unprotected is reported %d times", n)
		}
	})
}

func TestRedundantWithQueueGroup(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{
		"--redundant and --queue exclude each other": {"sub", "a", "--redundant", "--queue", "workers"},
		`--redundant needs --queue=`:                 {"reply", "a", "--echo", "--redundant"},
	} {
		_, stderr := run(t, 2, args...)
		if !strings.Contains(stderr, want) || !strings.Contains(stderr, "a message goes to only one member of a queue group, so a second server has no copy") {
			t.Errorf("%v: %s", args, stderr)
		}
	}
}
