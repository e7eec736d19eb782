package proxy

import (
	"testing"

	"vigil/internal/failover/liveness"
	"vigil/internal/testenv"
)

// A sidecar gets its signal right after its program has ended. The relay may not have read that end yet.
func TestStopAfterTheClientHasClosed(t *testing.T) {
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url})
	client, server := s.loginWith(t, p, "SUB a 1\r\n")
	p.awaitClients(t, 1)
	testenv.Must(t, server.Send(msg(10)))
	testenv.Eventually(t, "the relayed message", func() bool { return p.Report().Stats.InMessages == 1 })
	answerPings(server)

	var only *session
	p.status.mu.Lock()
	for only = range p.status.clients {
	}
	p.status.mu.Unlock()
	only.withSubs(func(*subscriptions) {
		testenv.Must(t, client.Send("SUB b 2\r\n")) // the relay waits for the lock
		client.Close()
		testenv.Eventually(t, "the client's reset", func() bool { return liveness.HasPeerClosed(only.client.Conn) })
		inBackground(func() { _ = p.stop() })
		<-p.shutdown.begun.Done()
	})
	testenv.Must(t, p.stop())
}
