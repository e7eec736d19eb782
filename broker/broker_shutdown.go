package broker

import (
	"context"
	"fmt"
)

// Shutdown closes all connections and waits until the broker has stopped. If ctx is done before
// that, Shutdown returns its error, and the broker continues to stop. Shutdown may be called more
// than once.
func (b *Broker) Shutdown(ctx context.Context) error {
	b.announceShutdown.Do(func() { b.system.publishShutdown(ctx) })
	first := b.clients.beginClosing()
	if first {
		b.stopListening()
		b.stopParticipants(ctx)
		b.cancelLifetime()
		b.accounts.requests.stop()
		if b.monitorServer != nil {
			b.monitorServer.Stop()
		}
		closeLate := b.clients.closeAll()
		b.log.Info("broker stopped")
		// This goroutine ends when all clients and the other goroutines have ended. They will
		// end, because their connections are closed.
		go func() {
			b.clientWG.Wait()
			closeLate.Stop()
			b.stopPolling()
			b.wg.Wait()
			b.closePoller()
			b.clients.warnings.EndPeriod()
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

// stopParticipants stops the participants. It waits until they have stopped or ctx is done.
func (b *Broker) stopParticipants(ctx context.Context) {
	stopped := make(chan struct{})
	// Shutdown waits for this goroutine.
	b.wg.Go(func() {
		defer close(stopped)
		b.participants.leave()
		b.accounts.found.stopTimers()
	})
	select {
	case <-stopped:
	case <-ctx.Done():
	}
}
