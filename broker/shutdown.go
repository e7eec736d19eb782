package broker

import (
	"context"
	"fmt"
	"time"

	"vigil/broker/internal/closing"
)

// isClosing reports whether Shutdown was called.
func (b *Broker) isClosing() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.closing
}

// Shutdown closes all connections and waits until the broker has stopped. If ctx is done before
// that, Shutdown returns its error, and the broker continues to stop. Shutdown may be called more
// than once.
func (b *Broker) Shutdown(ctx context.Context) error {
	b.announceShutdown.Do(func() { b.publishShutdown(ctx) })
	b.mu.Lock()
	first := !b.closing
	b.closing = true
	b.mu.Unlock()
	if first {
		b.stopListening()
		b.stopParticipants(ctx)
		b.cancelLifetime()
		b.accounts.requests.stop()
		if b.monitorServer != nil {
			b.monitorServer.Stop()
		}
		closeLate := b.closeClients()
		b.log.Info("broker stopped")
		// This goroutine ends when all clients and the other goroutines have ended. They will
		// end, because their connections are closed.
		go func() {
			b.clientWG.Wait()
			closeLate.Stop()
			b.stopPolling()
			b.wg.Wait()
			b.closePoller()
			close(b.stopped)
		}()
	}
	select {
	case <-b.stopped:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("broker: shutdown: %w", ctx.Err())
	}
}

// lastEventTime is how long Shutdown lets a client of the system account read the last events.
const lastEventTime = 500 * time.Millisecond

// closeClients closes all connections. Those of the system account first get their queued output,
// which has the SHUTDOWN event. The returned timer closes them if that takes too long.
func (b *Broker) closeClients() *time.Timer {
	for _, c := range b.snapshot() {
		if !c.rejected && c.Account() == b.cfg().SystemAccount {
			c.closeAfterOutput(closing.ServerShutdown)
		} else {
			c.close(closing.ServerShutdown)
		}
	}
	return time.AfterFunc(lastEventTime, func() {
		for _, c := range b.snapshot() {
			c.close(closing.ServerShutdown)
		}
	})
}

// stopListening closes the listeners for clients and leaf nodes. Calls after the first one do nothing.
func (b *Broker) stopListening() {
	b.closeListener.Do(func() {
		_ = b.listener.Close()
		for _, l := range b.listeners {
			_ = l.Close()
		}
		if b.leafListener != nil {
			_ = b.leafListener.Close()
		}
		b.stopAcceptor()
	})
}
