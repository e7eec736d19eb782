package guard

import (
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/internal/testsupport/testenv"
)

// This test needs the race detector to find a missing lock. TestTransports checks the result with TLS.
func TestTLSVersionWhileClosing(t *testing.T) {
	t.Parallel()
	nc, err := nats.Connect(brokertest.Start(t).URL(), nats.Timeout(testenv.Patience))
	if err != nil {
		t.Fatal(err)
	}
	closed := make(chan struct{}, 1)
	var reader sync.WaitGroup
	reader.Go(func() {
		for last := false; !last; {
			last = len(closed) > 0 // unlike a receive, len does not synchronize with Close
			if version := tlsVersion(nc); version != "" {
				t.Errorf("a plain connection has %q", version)
				return
			}
		}
	})
	nc.Close()
	closed <- struct{}{}
	reader.Wait()
}
