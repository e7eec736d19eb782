package client

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"vigil/connection"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// A server's max_payload can be above the client's own limit for one message, from its first INFO on or from a later one.
func TestMessageAboveTheUsualLimit(t *testing.T) {
	const size = maxInbound + 1
	for name, c := range map[string]struct {
		first, later int64
		isAllowed    bool
	}{
		"the first INFO": {first: size, isAllowed: true},
		"a later INFO":   {first: 1 << 20, later: size, isAllowed: true},
		"no such INFO":   {first: 1 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			bubbleOf(t, Config{}, func(p *peer) { p.info.MaxPayload = c.first }, func(r *rig) {
				t, got := r.t, 0
				sid := testenv.MustGet[string](t)(r.client.Subscribe("a", "", func(op *wire.Op) { got = len(op.Payload()) }))
				server := r.peer.inUse()
				if c.later > 0 {
					server.send(fmt.Sprintf("INFO {\"server_id\":\"N\",\"max_payload\":%d}\r\n", c.later))
				}
				server.send(fmt.Sprintf("MSG a %s %d\r\n", sid, size))
				synctest.Wait()
				if isRefused := r.peer.ended(server); isRefused == c.isAllowed {
					t.Fatalf("the client has closed the connection: %t", isRefused)
				}
				if !c.isAllowed || !testenv.All() { // the payload needs much CPU time
					return
				}
				server.send(strings.Repeat("x", size) + "\r\n")
				r.flush()
				if got != size {
					t.Errorf("got %d of %d bytes", got, size)
				}
			})
		})
	}
}

func TestPublishAboveTheUsualLimit(t *testing.T) {
	const limit = 100 << 20
	bubbleOf(t, Config{}, func(p *peer) { p.info.MaxPayload = limit }, func(r *rig) {
		r.client.mu.Lock()
		_, allowed := r.client.checkSpace(limit, limit, false)
		_, refused := r.client.checkSpace(limit+1, limit+1, false)
		r.client.mu.Unlock()
		if e, ok := errors.AsType[*connection.PayloadError](refused); allowed != nil || !ok || e.Max != limit {
			r.t.Errorf("at the server's limit: %v; above it: %v", allowed, refused)
		}
	})
}
