package broker

import "testing"

// A readiness probe must not succeed while the broker loads its streams, and has not yet dialed its hub.
func TestRemoteIsDisconnectedBeforeItStarts(t *testing.T) {
	b := newBroker(Config{LeafRemotes: []LeafRemote{{}}}.WithDefaults(), explicitFields{})
	defer b.cancelLifetime()
	leaves := snapshots{b}.Leaves()
	if len(leaves) != 1 || leaves[0].Conn != nil {
		t.Errorf("got %+v, want one remote without a connection", leaves)
	}
}
