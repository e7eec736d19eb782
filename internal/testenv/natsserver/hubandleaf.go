package natsserver

import (
	"fmt"
	"net/url"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testenv"
)

// StartHubAndLeaf starts a hub with the JetStream domain "hub", and a leaf node that uses this domain by default.
// The test fails at its end if their leaf connection was closed.
func StartHubAndLeaf(t testing.TB, maxPayload int32) (hub, leaf *server.Server) {
	t.Helper()
	listener := server.LeafNodeOpts{Host: "127.0.0.1", Port: testenv.Port(t), AuthTimeout: startTimeout.Seconds()}
	hub = Start(t, server.Options{ServerName: "hub", MaxPayload: maxPayload, LeafNode: listener,
		JetStream: true, JetStreamDomain: "hub", StoreDir: t.TempDir()})
	remotes := []*server.RemoteLeafOpts{{URLs: []*url.URL{{Scheme: "nats", Host: fmt.Sprint("127.0.0.1:", listener.Port)}}}}
	leaf = Start(t, server.Options{ServerName: "leaf", MaxPayload: maxPayload, LeafNode: server.LeafNodeOpts{Remotes: remotes},
		JsAccDefaultDomain: map[string]string{server.DEFAULT_GLOBAL_ACCOUNT: "hub"}})
	testenv.Eventually(t, "the hub's interest", func() bool { return leaf.GlobalAccount().SubscriptionInterest("$JS.hub.API.STREAM.NAMES") })
	leafPort := func() int { // a new connection has another one
		leafs := testenv.MustGet[*server.Leafz](t)(hub.Leafz(nil)).Leafs
		if len(leafs) == 0 {
			return 0
		}
		return leafs[0].Port
	}
	first := leafPort()
	t.Cleanup(func() {
		if leafPort() != first {
			t.Error("the leaf connection was closed")
		}
	})
	return hub, leaf
}
