//go:build slow

package conformance

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// The hub is a cluster without a configured name. The leaf node's two accounts are at different servers of it.
// With TLS, the leaf node trusts only the addresses that the hub repeats after the handshake.
func TestNothingReturnsToAnUnnamedCluster(t *testing.T) {
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue("127.0.0.1"))
	secure := fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %q }", cert, key, ca.WriteCA())
	t.Run("plain", func(t *testing.T) { checkUnnamedCluster(t, "") })
	t.Run("TLS", func(t *testing.T) { checkUnnamedCluster(t, secure) })
}

// checkUnnamedCluster adds keys to both ends of the leaf connections.
func checkUnnamedCluster(t *testing.T, keys string) {
	accounts := twoAccounts(importJobs)
	routes := [2]int{testenv.Port(t), testenv.Port(t)}
	var hubs [2]testHub
	for i := range hubs {
		cluster := fmt.Sprintf(`cluster { listen: "127.0.0.1:%d", routes: ["nats://127.0.0.1:%d"], pool_size: -1 }`, routes[i], routes[1-i])
		hubs[i] = startHub(t, accounts+"\n"+cluster, keys)
	}
	atHub := func(user string, i int) string { return user + ":x@" + hubs[i].Addr().String() }
	testenv.Eventually(t, "a cluster whose servers announce each other", func() bool {
		for _, h := range hubs {
			c := dialRaw(t, h.leafAddr)
			info := testenv.MustGet[string](t)(c.line())
			c.Close()
			if !strings.Contains(info, hubs[0].leafAddr) || !strings.Contains(info, hubs[1].leafAddr) {
				return false
			}
		}
		return hubs[0].ClusterName() == hubs[1].ClusterName()
	})
	leaf, _ := startLeaf(t, leafConfig(t, fmt.Sprintf(`%s
		leafnodes { remotes [{url: "nats://a:x@%s", account: A
		%s }, {url: "nats://b:x@%s", account: B
		%s }] }`, accounts, hubs[0].leafAddr, keys, hubs[1].leafAddr, keys)))

	a, b := newLeafPair(t, urlAs("a", leaf), atHub("a", 0)), newLeafPair(t, urlAs("b", leaf), atHub("b", 1))
	sub := b.subscribe(b.hub, "jobs.new", "")
	a.subscribe(a.leaf, "jobs.new", "") // so the message crosses the connection
	b.sync()
	a.sync()
	testenv.Eventually(t, "a job through the cluster", func() bool {
		testenv.Must(t, a.hub.Publish("jobs.new", nil))
		n, _, _ := sub.Pending()
		return n > 0
	})
	for _, job := range []string{"job", "last"} {
		testenv.Must(t, a.hub.Publish("jobs.new", []byte(job)))
		a.sync()
		b.sync()
	}
	copies := 0
	for job := ""; job != "last"; {
		job = string(testenv.MustGet[*nats.Msg](t)(sub.NextMsg(patience)).Data)
		if job == "job" {
			copies++
		}
	}
	if copies != 1 {
		t.Errorf("the job has arrived %d times", copies)
	}
}
