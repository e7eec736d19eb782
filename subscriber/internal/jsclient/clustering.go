package jsclient

//vigil:pure

import "vigil/internal/protocol/jsapi"

// clustering detects the answer of a server that has not loaded a consumer yet. In a cluster, such a
// server sends the settings, with all counters at 0, and without the field "cluster".
//
// An unused consumer of a single server looks the same. So without replicas, an earlier answer must
// have shown the cluster.
type clustering struct {
	name        string // of the stream's cluster
	isClustered bool
}

func (c *clustering) handleStream(s *jsapi.Stream) {
	c.isClustered = s.IsReplicated() || c.isClustered && s.Cluster.Name == c.name
	c.name = s.Cluster.Name
}

func (c *clustering) handleConsumer(consumer *jsapi.Consumer) (isLoaded bool) {
	if consumer.Cluster != nil && c.name != "" {
		c.isClustered = true
	}
	return !c.isClustered || consumer.Cluster != nil || !consumer.Delivered.IsZero()
}
