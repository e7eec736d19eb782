package broker

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"
)

// lameDuckStep is the longest time between closing two clients. So with few clients, LameDuck ends
// before LameDuckDuration.
const lameDuckStep = time.Second

// LameDuck stops the broker slowly, so that its clients do not all connect to other brokers at
// once. The broker accepts no new clients and announces to the connected ones that it will stop.
// Many clients then leave by themselves. After Config.LameDuckGrace it closes the other connections
// one by one, in random order, until Config.LameDuckDuration has passed. Each connection gets its queued
// output first, as in Shutdown.
//
// LameDuck returns when the broker has stopped. If all clients have left, LameDuck does not wait
// any longer. If Shutdown is called, it closes the remaining connections. If ctx ends first, they are closed
// at once, without their output. If LameDuck or Shutdown was called before, LameDuck only waits until the broker has
// stopped.
func (b *Broker) LameDuck(ctx context.Context) error {
	// This is the same as nats-server's lame duck mode:
	// https://docs.nats.io/running-a-nats-service/nats_admin/lame_duck_mode
	//
	// The INFO that announces the stop (with the field ldm) is sent only to clients of protocol 1
	// that have had their first PONG. Other clients do not expect another INFO.
	first := b.clients.beginLameDuck()
	if !first {
		select {
		case <-b.stopped:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("broker: lame duck: %w", ctx.Err())
		}
	}
	started := time.Now()
	b.log.Info("lame duck", "grace", max(b.cfg().LameDuckGrace, 0), "duration", b.cfg().LameDuckDuration)
	b.system.publishLameDuck()
	b.stopListening()
	<-b.acceptDone
	for _, c := range b.clients.all() {
		c.sendLameDuckInfo()
	}
	clientsRemain := b.waitLameDuck(ctx, b.cfg().LameDuckGrace)
	if clientsRemain {
		b.closeGradually(ctx, started.Add(b.cfg().LameDuckDuration))
	}
	return b.Shutdown(ctx)
}

// waitLameDuck waits for d, and returns true. If all clients have left, ctx is done or Shutdown is
// called, it returns false at once.
func (b *Broker) waitLameDuck(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-b.clients.allClosed:
	case <-b.lifetime.Done(): // Shutdown
	case <-ctx.Done():
	}
	return false
}

// closeGradually closes the remaining clients one by one, the last one before the deadline. It
// returns early in the same cases as waitLameDuck.
func (b *Broker) closeGradually(ctx context.Context, deadline time.Time) {
	clients := b.clients.all()
	rand.Shuffle(len(clients), func(i, j int) { clients[i], clients[j] = clients[j], clients[i] })
	for i, c := range clients {
		if b.clients.find(c.ID) == nil {
			continue // it has left by itself
		}
		c.closeForStop()
		// Each remaining client gets an equal part of the remaining time.
		wait := min(lameDuckStep, time.Until(deadline)/time.Duration(len(clients)-i))
		// Wait for half of this time, and up to the other half at random: other brokers may have
		// entered lame duck mode at the same moment.
		wait = wait/2 + rand.N(max(wait/2, 1))
		clientsRemain := b.waitLameDuck(ctx, wait)
		if !clientsRemain {
			return
		}
	}
}
