package endings

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// natsGo drives plain nats.go. The drivers of the guard and the proxy extend it.
type natsGo struct {
	*run
	sockets      *sockets
	account      *account
	nc           *nats.Conn
	closed       chan struct{}
	subscription *nats.Subscription
}

func newNATSGo(r *run, name string) *natsGo {
	return &natsGo{run: r, sockets: newSockets(r.t.Context()), account: r.open(account{name: name}), closed: make(chan struct{})}
}

func connectPlain(r *run) client {
	c := newNATSGo(r, "nats.go")
	c.connect(r.site.url, c.trustServer)
	return c
}

type guarded struct{ *natsGo }

func connectGuard(r *run) client {
	c := newNATSGo(r, "the guard")
	c.connect(r.site.url, c.trustServer, guard.Option(guard.Config{OnEvent: r.onEvent(c.account)}))
	return guarded{c}
}

func (c guarded) awaitReports() { c.awaitClosed(c.account) }

func (c *natsGo) trustServer(o *nats.Options) error {
	o.TLSConfig = c.site.clientTLS
	o.Secure = c.program.hasTLS
	return nil
}

func (c *natsGo) connect(url string, more ...nats.Option) {
	options := []nats.Option{
		nats.SetCustomDialer(c.sockets),
		nats.MaxReconnects(-1),
		nats.ReconnectWait(100 * time.Millisecond),
		nats.ReconnectJitter(0, 0),
		nats.ClosedHandler(func(*nats.Conn) { close(c.closed) }),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { c.log("    nats.go: " + err.Error()) }),
	}
	c.nc = testenv.MustGet[*nats.Conn](c.t)(natsclient.Connect(url, append(options, more...)...))
	c.t.Cleanup(c.nc.Close)
}

func (c *natsGo) subscribe(ctx context.Context) (err error) {
	c.subscription, err = c.nc.Subscribe(ownSubject, func(m *nats.Msg) {
		c.recordReceipt(m.Data, func(_ context.Context, reply int) error {
			return c.recordSend(c.account, reply, m.Respond(c.payload(reply)))
		})
	})
	testenv.Must(c.t, err)
	return c.flush(ctx)
}

func (c *natsGo) unsubscribe() error { return c.subscription.Unsubscribe() }

func (c *natsGo) publish(_ context.Context, subject, reply string, message int) error {
	err := c.nc.PublishMsg(&nats.Msg{Subject: subject, Reply: reply, Data: c.payload(message)})
	return c.recordSend(c.account, message, err)
}

func (c *natsGo) request(ctx context.Context, message int) error {
	_, err := c.nc.RequestWithContext(ctx, requestSubject, c.payload(message))
	return err
}

func (c *natsGo) flush(ctx context.Context) error { return c.nc.FlushWithContext(ctx) }

func (c *natsGo) reconnect(ctx context.Context) error {
	if err := c.nc.ForceReconnect(); err != nil {
		return err
	}
	return await(ctx, c.nc.IsConnected)
}

func (c *natsGo) end(ctx context.Context, how action) error {
	defer c.sockets.exit()
	defer c.nc.Close()
	if how == closeClient {
		return nil
	}
	if err := c.nc.Drain(); err != nil {
		return err
	}
	select {
	case <-c.closed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *natsGo) awaitReports() {}
