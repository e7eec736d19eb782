package client

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
)

func TestSilenceAtAnUnusualPortHasAHint(t *testing.T) {
	for url, hasHint := range map[string]bool{"broker:8222": true, "broker:4222": false} {
		t.Run(url, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.peer.script = func(c *peerConn) { io.Copy(io.Discard, c.nc) }
				r.peer.start()
				defer r.peer.stop()
				cfg := r.config(Config{})
				cfg.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
					return r.net.DialContext(ctx, network, address)
				}

				_, err := Connect(t.Context(), url, cfg)

				if err == nil || strings.HasSuffix(err.Error(), "; is this the port for clients, usually 4222?") != hasHint {
					t.Errorf("got %v, want a hint: %v", err, hasHint)
				}
			})
		})
	}
}
