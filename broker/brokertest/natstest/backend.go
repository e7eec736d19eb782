package natstest

import (
	"net"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testkit/faultproxy"
)

// readyTimeout is the timeout for the start of a server, and for a change of its routes.
const readyTimeout = 10 * time.Second

// backend is a running nats-server.
type backend struct {
	server   *server.Server
	addr     net.Addr
	settings *settings
	cluster  *cluster
}

// Cluster implements faultproxy.Member.
func (b backend) Cluster() *faultproxy.Cluster { return b.cluster.proxies }

func (b backend) InProcessConn() (net.Conn, error) { return b.server.InProcessConn() }

// LameDuck calls nats-server's own lame duck mode.
func (b backend) LameDuck() {
	b.server.LameDuckShutdown()
	b.Stop() // needed in a bubble, where LameDuckShutdown does not stop the server
}

// Stop stops the server, and waits for its end and for the end of its routes.
func (b backend) Stop() {
	b.server.Shutdown()
	b.server.WaitForShutdown()
	b.cluster.awaitLeft(b.server)
}

// reload applies new options, and reports the subscriptions that this has removed to the proxy.
func (b backend) reload(o *server.Options) error {
	before := clientSubscriptions(b.server)
	if err := b.server.ReloadOptions(o); err != nil {
		return err
	}
	after := clientSubscriptions(b.server)
	for id := range before {
		if _, stays := after[id]; !stays {
			b.cluster.proxies.Revoke(b, id.client, id.sid)
		}
	}
	return nil
}
