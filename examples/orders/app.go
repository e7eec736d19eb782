package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
)

// These settings define how soon the application detects that its broker has vanished: when two PINGs are unanswered
// and the third is due. With nats.go's defaults, it would take up to 6 min.
const (
	pingInterval = 600 * time.Millisecond
	pingsMissed  = 2
)

// App records orders with nats.go. It misses those that are published while it has no connection; StreamApp does not.
// Its methods may be called concurrently.
type App struct {
	*ledger
	nc     *nats.Conn
	closed chan nats.Status
}

// Start connects to url, and records orders until Stop. The options are added to the application's own.
func Start(url string, more ...nats.Option) (*App, error) {
	options := append([]nats.Option{
		nats.Name("orders"),
		nats.PingInterval(pingInterval),
		nats.MaxPingsOutstanding(pingsMissed),
		nats.MaxReconnects(-1),
		nats.ReconnectWait(50 * time.Millisecond),
		nats.ReconnectJitter(50*time.Millisecond, 50*time.Millisecond),
	}, more...)
	nc, err := nats.Connect(url, options...)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	a := &App{ledger: newLedger(), nc: nc, closed: nc.StatusChanged(nats.CLOSED)}
	_, booked := nc.Subscribe("orders.>", func(m *nats.Msg) { a.book(m.Data) })
	_, totals := nc.Subscribe("books.total", a.tell)
	if err := errors.Join(booked, totals); err != nil {
		a.Stop()
		return nil, fmt.Errorf("subscribe: %w", err)
	}
	return a, nil
}

// Stop closes the connection, and waits until it is closed.
func (a *App) Stop() {
	a.nc.Close()
	<-a.closed
}

// tell replies with the total.
func (a *App) tell(m *nats.Msg) { _ = m.Respond(fmt.Append(nil, a.Total())) } // without a reply, the requester tries again
