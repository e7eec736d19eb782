package endings

import (
	"context"
	"errors"

	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// vigilClients drives a publisher and a subscriber. With the layout shared, they have the same account.
type vigilClients struct {
	*run
	sockets                *sockets
	pub                    *publisher.Publisher
	sub                    *subscriber.Subscriber
	pubAccount, subAccount *account
	subscription           *subscriber.Subscription
}

func connectClients(r *run) client {
	ctx, cancel := context.WithTimeout(r.t.Context(), testenv.Patience)
	defer cancel()
	c := &vigilClients{run: r, sockets: newSockets(r.t.Context())}
	c.subAccount = r.open(account{name: "the subscriber"})
	var err error
	c.sub, err = subscriber.Connect(ctx, r.site.url, subscriber.Config{
		Context: r.t.Context(), KeepTrying: true, TLS: r.site.clientTLS, Dial: c.sockets.dial, OnEvent: r.onEvent(c.subAccount),
	})
	testenv.Must(r.t, err)
	if r.program.layout == shared {
		c.pubAccount = c.subAccount
		c.pub, err = publisher.From(c.sub)
	} else {
		c.pubAccount = r.open(account{name: "the publisher", resends: r.program.layout == confirmed})
		c.pub, err = publisher.Connect(ctx, r.site.url, publisher.Config{
			Context: r.t.Context(), KeepTrying: true, TLS: r.site.clientTLS, Dial: c.sockets.dial, OnEvent: r.onEvent(c.pubAccount),
			Confirmed: c.pubAccount.resends,
		})
	}
	testenv.Must(r.t, err)
	return c
}

func (c *vigilClients) subscribe(ctx context.Context) (err error) {
	c.subscription, err = c.sub.SubscribeFunc(ownSubject, func(m *subscriber.Msg) {
		c.recordReceipt(m.Data, func(ctx context.Context, reply int) error {
			return c.recordSend(c.subAccount, reply, m.Respond(ctx, c.payload(reply)))
		})
	})
	testenv.Must(c.t, err)
	return c.sub.Flush(ctx)
}

func (c *vigilClients) unsubscribe() error { return c.subscription.Unsubscribe() }

func (c *vigilClients) publish(ctx context.Context, subject, reply string, message int) error {
	err := c.pub.PublishMsg(ctx, &publisher.Msg{Subject: subject, Reply: reply, Data: c.payload(message)})
	return c.recordSend(c.pubAccount, message, err)
}

func (c *vigilClients) request(ctx context.Context, message int) error {
	_, err := c.pub.Request(ctx, requestSubject, c.payload(message))
	return err
}

func (c *vigilClients) flush(ctx context.Context) error {
	return errors.Join(c.pub.Flush(ctx), c.sub.Flush(ctx))
}

// reconnect closes the sockets, because these clients have no call for it. Only Confirmed must survive that without a flush.
func (c *vigilClients) reconnect(ctx context.Context) error {
	flush := c.flush
	if c.pubAccount.resends {
		flush = c.sub.Flush
	}
	if err := flush(ctx); err != nil {
		return err
	}
	pubBefore, subBefore := c.pub.Stats().Reconnects, c.sub.Stats().Connection.Reconnects
	c.sockets.closeAll()
	return await(ctx, func() bool {
		return c.pub.Stats().Reconnects > pubBefore && c.sub.Stats().Connection.Reconnects > subBefore
	})
}

func (c *vigilClients) end(ctx context.Context, how action) (err error) {
	defer c.sockets.exit()
	if how == closeClient { // the subscriber first, so that its last reply gets no extra time
		err = c.recordEnd(c.subAccount, c.sub.Close())
		if c.program.layout == shared {
			return err
		}
		return errors.Join(err, c.recordEnd(c.pubAccount, c.pub.Close()))
	}
	if c.program.layout != shared { // the publisher first, so that the subscriber gets all echoes
		err = c.recordEnd(c.pubAccount, c.pub.Drain(ctx))
	}
	return errors.Join(err, c.recordEnd(c.subAccount, c.sub.Drain(ctx)))
}

// recordEnd records the result of Close or Drain, and returns it.
func (c *vigilClients) recordEnd(a *account, err error) error {
	c.locked(func() { a.hasReturnedNil = err == nil })
	if unsent, ok := errors.AsType[*connection.UnsentError](err); ok {
		c.locked(func() { a.left = unsent.Queued.Messages + unsent.Unconfirmed.Messages })
	}
	return err
}

func (c *vigilClients) awaitReports() {
	c.awaitClosed(c.pubAccount)
	c.awaitClosed(c.subAccount)
}
