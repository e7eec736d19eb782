package jsclient

import (
	"testing"

	"vigil/internal/protocol/jsapi"
)

func TestEmptyStateWithoutReplicas(t *testing.T) {
	var c clustering
	expect := func(cluster string, want bool) {
		t.Helper()
		var stream jsapi.Stream
		stream.Cluster.Name = cluster
		c.handleStream(&stream)
		if got := c.handleConsumer(new(jsapi.Consumer)); got != want {
			t.Errorf("in %q, an empty state is accepted: %t", cluster, got)
		}
	}
	expect("east", true)
	c.handleConsumer(&jsapi.Consumer{Cluster: new(jsapi.Cluster)})
	expect("east", false)
	expect("", true) // a single server has replaced the cluster
}
