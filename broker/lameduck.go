package broker

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
	"vigil/internal/wire"
)

// lameDuckStep is the longest time between closing two clients. So with few clients, LameDuck ends
// before LameDuckDuration.
const lameDuckStep = time.Second

// LameDuck stops the broker slowly, so that its clients do not all connect to other brokers at
// once. The broker accepts no new clients and announces to the connected ones that it will stop.
// Many clients then leave by themselves. After Config.LameDuckGrace it closes the other connections
// one by one, in random order, until Config.LameDuckDuration has passed.
//
// LameDuck returns when the broker has stopped. If all clients have left, LameDuck does not wait
// any longer. If ctx ends first, or Shutdown is called, the remaining connections are closed at
// once. If LameDuck or Shutdown was called before, LameDuck only waits until the broker has
// stopped.
func (b *Broker) LameDuck(ctx context.Context) error {
	// This is the same as nats-server's lame duck mode:
	// https://docs.nats.io/running-a-nats-service/nats_admin/lame_duck_mode
	//
	// The INFO that announces the stop (with the field ldm) is sent only to clients of protocol 1
	// that have had their first PONG. Other clients do not expect another INFO.
	b.mu.Lock()
	first := !b.closing && !b.lameDuck.Load()
	if first {
		b.allClosed = make(chan struct{})
		b.lameDuck.Store(true)
	}
	b.mu.Unlock()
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
	b.publishServerEvent("LAMEDUCK", b.monitor.ServerEvent)
	b.stopListening()
	<-b.acceptDone
	b.mu.Lock()
	b.signalAllClosedLocked() // if there are no clients now
	b.mu.Unlock()
	for _, c := range b.snapshot() {
		c.sendLameDuckInfo()
	}
	if b.waitLameDuck(ctx, b.cfg().LameDuckGrace) {
		b.closeGradually(ctx, started.Add(b.cfg().LameDuckDuration))
	}
	return b.Shutdown(ctx)
}

// signalAllClosedLocked wakes LameDuck if no client is left. Without a call of LameDuck, it does
// nothing.
func (b *Broker) signalAllClosedLocked() {
	if b.allClosed != nil && len(b.clients) == 0 {
		select {
		case <-b.allClosed:
		default:
			close(b.allClosed)
		}
	}
}

// waitLameDuck waits for d, and returns true. If all clients have left, ctx is done or Shutdown is
// called, it returns false at once.
func (b *Broker) waitLameDuck(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-b.allClosed:
	case <-b.lifetime.Done(): // Shutdown
	case <-ctx.Done():
	}
	return false
}

// closeGradually closes the remaining clients one by one, the last one before the deadline. It
// returns early in the same cases as waitLameDuck.
func (b *Broker) closeGradually(ctx context.Context, deadline time.Time) {
	clients := b.snapshot()
	rand.Shuffle(len(clients), func(i, j int) { clients[i], clients[j] = clients[j], clients[i] })
	for i, c := range clients {
		if !b.isConnected(c) {
			continue // it has left by itself
		}
		c.closeAfterOutput(closing.ServerShutdown)
		// Each remaining client gets an equal part of the remaining time.
		wait := min(lameDuckStep, time.Until(deadline)/time.Duration(len(clients)-i))
		// Wait for half of this time, and up to the other half at random: other brokers may have
		// entered lame duck mode at the same moment.
		if wait = wait/2 + rand.N(max(wait/2, 1)); !b.waitLameDuck(ctx, wait) {
			return
		}
	}
}

// isConnected reports whether c is still connected.
func (b *Broker) isConnected(c *client) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.clients[c.ID] != nil
}

// closeAfterOutput closes the connection when the queued output is sent. It only stops the read
// loop, which then sends the output and closes the connection.
func (c *client) closeAfterOutput(reason closing.Reason) {
	c.setReason(reason)
	c.conn.Interrupt()
}

// sendLameDuckInfo sends the INFO with ldm, if the client accepts another INFO.
func (c *client) sendLameDuckInfo() {
	if c.acceptsInfo.Load() {
		c.sendNow(wire.AppendInfo(mem.Get(mem.MinBuffer), c.broker.infoFor(c)))
	}
}

// sendInfoAfterPong sends the second INFO, after the client's first PONG. Only the read loop may
// call it.
func (c *client) sendInfoAfterPong() {
	announced := c.broker.lameDuck.Load() // if true, this INFO announces the stop
	c.Reply(func(b []byte) []byte { return wire.AppendInfo(b, c.broker.infoAfterPong(c)) })
	// Other goroutines may send an INFO only after the PONG is sent: some clients read one line and
	// expect the PONG.
	c.Flush()
	c.acceptsInfo.Store(true)
	if !announced && c.broker.lameDuck.Load() {
		c.sendLameDuckInfo()
	}
}

// otherConnectURLs returns Config.ConnectURLs without this broker's own address.
func (b *Broker) otherConnectURLs() []string {
	own := net.JoinHostPort(b.info.Host, strconv.Itoa(b.info.Port))
	return slices.DeleteFunc(slices.Clone(b.cfg().ConnectURLs), func(url string) bool { return url == own })
}
