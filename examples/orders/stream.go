package main

import (
	"context"
	"fmt"
	"log"

	"vigil/publisher"
	"vigil/subscriber"
)

// StreamApp records orders like App, but reads them from a stream with Vigil's clients. It gets each order for which a
// publisher's Store has returned nil, also after a crash of the broker or of the application.
type StreamApp struct {
	*ledger
	sub *subscriber.Subscriber
}

// StartWithStream connects to url, creates the stream ORDERS unless it exists, and records orders until Stop.
func StartWithStream(ctx context.Context, url string) (*StreamApp, error) {
	sub, err := subscriber.Connect(ctx, url, subscriber.Config{
		Name:       "orders",
		KeepTrying: true,
		OnEvent:    func(e subscriber.Event) { log.Print(e) },
	})
	if err != nil {
		return nil, err
	}
	a := &StreamApp{ledger: newLedger(), sub: sub}
	if err := a.subscribe(ctx); err != nil {
		a.Stop()
		return nil, err
	}
	return a, nil
}

func (a *StreamApp) subscribe(ctx context.Context) error {
	pub, err := publisher.From(a.sub)
	if err != nil {
		return err
	}
	stream := publisher.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}}
	if _, err := pub.EnsureStream(ctx, stream); err != nil {
		return err
	}
	// The ledger is in memory, so each start reads all orders. With a database, use subscriber.Durable("orders"):
	// the next start then continues after the last handled order.
	allOrders := subscriber.Replay(subscriber.FromBeginning())
	if _, err := a.sub.SubscribeFunc("orders.>", func(m *subscriber.Msg) { a.book(m.Data) }, allOrders); err != nil {
		return err
	}
	_, err = a.sub.SubscribeFunc("books.total", a.replyWithTotal)
	return err
}

func (a *StreamApp) replyWithTotal(m *subscriber.Msg) {
	_ = m.Respond(context.Background(), fmt.Append(nil, a.Total())) // without a reply, the requester tries again
}

// Stop closes the connection.
func (a *StreamApp) Stop() {
	if err := a.sub.Close(); err != nil {
		log.Print(err)
	}
}
