package messagecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"vigil/internal/base/units"
	"vigil/internal/cli"
	"vigil/internal/client"
	"vigil/publisher"
)

// delivery takes the messages of vigil pub to the broker, also through outages.
type delivery struct {
	pub     *publisher.Publisher
	timeout time.Duration // for each wait for the broker; 0 is no limit
	resends bool          // pub has Config.Confirmed
	note    func(at time.Time, text string)
}

// send publishes m. If the reconnect buffer is full, it waits for the next connection.
func (d delivery) send(ctx context.Context, m *publisher.Msg) error {
	for {
		err := d.pub.PublishMsg(ctx, m)
		if !errors.Is(err, publisher.ErrAwayBufferFull) {
			return err
		}
		d.note(time.Now(), "the buffer is full: waiting for the broker")
		err = d.flush(ctx)
		if err != nil && !isInterrupted(err) { // finish reports the messages of a lost connection
			return fmt.Errorf("wait for the broker with a full buffer: %w", err)
		}
	}
}

// finish waits for the confirmation of the last message. It returns an error if any message may be lost.
func (d delivery) finish(ctx context.Context) error {
	ctx, cancel := withTimeout(ctx, d.timeout)
	defer cancel()
	err := d.flush(ctx)
	if isInterrupted(err) && d.hasBatch() {
		err = d.closeAfterLoss(ctx, err)
	}
	if err != nil {
		return fmt.Errorf("wait for the broker to confirm: %w", err)
	}
	return lossOf(d.pub.Stats())
}

// hasBatch reports whether so much is left that Publisher.Close allows a minute without progress.
func (d delivery) hasBatch() bool {
	status := d.pub.Status()
	return status.Unconfirmed.Plus(status.Queued).Bytes >= client.FullSocket
}

// closeAfterLoss waits as long as Publisher.Close does, because a stale connection may still deliver a batch. It returns
// lost if messages remain unconfirmed.
func (d delivery) closeAfterLoss(ctx context.Context, lost error) error {
	d.closeWithin(ctx)
	if d.countLeft() == 0 {
		return d.pub.Drain(ctx) // after Close, it only reports refused messages
	}
	return cmp.Or(d.explainTimeout(ctx.Err()), lost)
}

// closeWithin is Publisher.Close, but closes at once when ctx ends. The errors of both calls leave out earlier outages,
// so use countLeft.
func (d delivery) closeWithin(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { _ = d.pub.Drain(ctx) })()
	_ = d.pub.Close()
}

// countLeft returns the number of messages that the broker has not confirmed. The publisher must be closed.
func (d delivery) countLeft() int64 {
	stats := d.pub.Stats()
	return stats.Unconfirmed.Plus(stats.Dropped).Plus(d.pub.Status().Queued).Messages
}

// flush is Publisher.Flush with the timeout. If messages are sent again, it also waits through lost connections.
func (d delivery) flush(ctx context.Context) error {
	ctx, cancel := withTimeout(ctx, d.timeout)
	defer cancel()
	for {
		err := d.pub.Flush(ctx)
		if !d.resends || !isInterrupted(err) {
			return d.explainTimeout(err)
		}
	}
}

// explainTimeout names the flag --timeout if err is the end of that time. It returns other errors unchanged.
func (d delivery) explainTimeout(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return &cli.StatusError{Status: cli.Timeout, Err: fmt.Errorf("no answer within %v (--timeout)", d.timeout)}
	}
	return err
}

func isInterrupted(err error) bool {
	_, ok := errors.AsType[*publisher.InterruptedError](err)
	return ok
}

// lossOf returns an error with the number of messages that were dropped or may be lost, nil if there are none. Flush
// does not report the messages of earlier connections.
func lossOf(stats publisher.ConnectionStats) error {
	var dropped, unconfirmed error
	if n := stats.Dropped.Messages; n > 0 {
		dropped = fmt.Errorf("dropped %s that the broker does not accept", units.Count(n, "message"))
	}
	if n := stats.Unconfirmed.Messages; n > 0 {
		unconfirmed = fmt.Errorf("%s may be lost: the connection ended without a confirmation; --confirmed sends such messages again", units.Count(n, "message"))
	}
	return errors.Join(dropped, unconfirmed)
}

// giveUp closes the publisher, and reports how many of all published messages may be lost.
func (d delivery) giveUp(published int64) {
	limit := publisher.DefaultCloseTimeout // Ctrl-C must not wait for a paused broker
	if status := d.pub.Status(); status.State == publisher.StateReconnecting && status.Queued.Messages == 0 {
		limit = 0 // nothing is left to send
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	d.closeWithin(ctx)
	if left := d.countLeft(); left > 0 {
		d.note(time.Now(), fmt.Sprintf("the broker has not confirmed %d of %s", left, units.Count(published, "message")))
	}
}

// withTimeout is context.WithTimeout, except that 0 is no timeout.
func withTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if d == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, d)
}
