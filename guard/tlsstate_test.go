package guard_test

import (
	"testing"

	"vigil/broker/brokertest"
	"vigil/guard"
)

// Programs verify their encryption with this method. It fails unless nats.go's own connection is a *tls.Conn.
func TestTLSConnectionState(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Config{TLS: true})
	nc, _ := connectWith(t, b.URL(), guard.Config{Heartbeat: never}, trusting(b))
	state, err := nc.TLSConnectionState()
	if err != nil || len(state.VerifiedChains) == 0 {
		t.Errorf("%d verified chains: %v", len(state.VerifiedChains), err)
	}
}
