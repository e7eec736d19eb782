package endings

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"

	"github.com/nats-io/nats.go"

	"vigil/internal/proxy"
	"vigil/internal/testenv"
)

// proxied drives plain nats.go through a proxy, which stops after the program.
type proxied struct {
	*natsGo
	proxy     *proxy.Proxy
	stopProxy context.CancelFunc
	stopped   chan error
	written   []byte // to the proxy; guarded by the run's mu
}

func connectProxy(r *run) client {
	ctx, cancel := context.WithCancel(r.t.Context())
	c := &proxied{natsGo: newNATSGo(r, "the proxy"), stopProxy: cancel, stopped: make(chan error, 1)}
	cfg := proxy.Config{Servers: r.site.url, Listen: "127.0.0.1:0", TLS: r.site.clientTLS, OnEvent: c.onProxyEvent}
	c.proxy = testenv.MustGet[*proxy.Proxy](r.t)(proxy.Listen(cfg))
	// Ends with stopProxy, or with the test. awaitReports waits for it.
	go func() { c.stopped <- c.proxy.Serve(ctx) }()
	// While the proxy searches for a server, all calls of nats.go wait up to its timeout.
	c.connect(c.proxy.Addr().String(), nats.SetCustomDialer(c), nats.Timeout(nats.DefaultTimeout), nats.RetryOnFailedConnect(true))
	testenv.Eventually(r.t, "a connection to the proxy", c.nc.IsConnected)
	return c
}

func (c *proxied) onProxyEvent(e proxy.Event) {
	if e.Note == "" {
		c.onEvent(c.account)(e.Event)
		return
	}
	c.log("    the proxy: " + e.Note)
	var n int64
	if _, err := fmt.Sscanf(e.Note, "%d published message", &n); err == nil {
		c.locked(func() { c.account.left += n })
	}
}

func (c *proxied) awaitReports() {
	testenv.Eventually(c.t, "the end of the proxy's client", func() bool { return c.proxy.Clients() == 0 })
	c.site.rebootIfCrashed() // otherwise the stop waits for proxy.MaxStopTime
	c.stopProxy()
	err := testenv.Await(c.t, "the proxy's stop", c.stopped)
	c.log(fmt.Sprint("the proxy's stop returns ", err))

	// The proxy cannot count the messages that nats.go has dropped from its own buffer. The pattern has three spaces of
	// the payload's padding, because two also precede the ID in a SUB.
	isUnwritten := func(message int) bool { return !bytes.Contains(c.written, fmt.Appendf(nil, "   %d\r\n", message)) }
	c.locked(func() { c.account.accepted = slices.DeleteFunc(c.account.accepted, isUnwritten) })
}

// Dial makes proxied a nats.CustomDialer that records the written data.
func (c *proxied) Dial(network, address string) (net.Conn, error) {
	conn, err := c.sockets.Dial(network, address)
	if err != nil {
		return nil, err
	}
	return recordedConn{conn, c}, nil
}

type recordedConn struct {
	net.Conn
	driver *proxied
}

func (c recordedConn) Write(data []byte) (int, error) {
	n, err := c.Conn.Write(data)
	c.driver.locked(func() { c.driver.written = append(c.driver.written, data[:n]...) })
	return n, err
}
