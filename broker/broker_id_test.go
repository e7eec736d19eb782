package broker

import (
	"testing"

	"github.com/nats-io/nkeys"
)

// The nkeys library accepts a server ID as the public key of a server.
func TestServerIDIsAnNkey(t *testing.T) {
	for range 20 {
		if id := newServerID(); !nkeys.IsValidPublicServerKey(id) {
			t.Errorf("%s is no server's public key", id)
		}
	}
}
