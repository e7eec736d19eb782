package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"vigil/internal/base/wait"
	"vigil/internal/protocol/jsapi"
)

// moveConsumers seals the origin, and moves or deletes all its consumers. A consumer that it cannot move continues in
// the broker.
func (m *mover) moveConsumers(ctx context.Context) error {
	h := handover{mover: m, mayResume: map[string]bool{}, ackDeadlines: map[string]time.Time{}}
	if err := h.run(ctx); err != nil {
		if errResume := h.resume(context.WithoutCancel(ctx)); errResume != nil {
			err = fmt.Errorf("%w; consumers are still paused: %w", err, errResume)
		}
		if errors.Is(err, errBothStore) { // another run does not help
			return errBothStore
		}
		return fmt.Errorf("the stream is switched, but %w; run the command again", err)
	}
	return m.nameReservations(ctx, h.moved)
}

// handover is one attempt to move the consumers.
type handover struct {
	*mover
	// mayResume has the consumers whose pause in the broker ends after an error. A consumer whose copy may have
	// started is not among them: both would deliver the same messages.
	mayResume map[string]bool
	// ackDeadlines has the end of the wait for each paused consumer's acks.
	ackDeadlines map[string]time.Time
	// moved has the consumers that are now only in the cluster. A server that lags may still show them as reservations.
	moved []string
}

// run seals the origin after the wait for acks, so that programs can start until then. It must do so before it deletes a
// consumer, which its program would create again.
func (h *handover) run(ctx context.Context) error {
	if !h.origin.Config.Sealed {
		if err := h.quiesce(ctx); err != nil {
			return fmt.Errorf("its consumers are not moved: %w", err)
		}
		if _, err := h.pruneReservations(ctx); err != nil {
			return fmt.Errorf("its consumers are not moved: %w", err)
		}
		if err := h.seal(ctx); err != nil {
			return fmt.Errorf("it is not sealed: %w", err)
		}
	}
	names, others, err := h.pauseAll(ctx) // this list is final
	if err != nil {
		return fmt.Errorf("its consumers are not moved: %w", err)
	}
	for _, name := range others {
		h.printf("warning: the consumer %s is not durable, and is deleted; connect its client to the cluster", name)
		if err := h.deleteConsumer(ctx, h.broker, name); err != nil {
			return fmt.Errorf("its consumers are not moved: %w", err)
		}
	}
	return h.moveAll(ctx, names)
}

// quiesce pauses the consumers, and waits for their acks.
func (h *handover) quiesce(ctx context.Context) error {
	names, _, err := h.pauseAll(ctx)
	if err != nil {
		return err
	}
	for _, name := range names {
		if _, err := h.awaitAcks(ctx, name, h.ackDeadlines[name]); err != nil && !hasCode(err, jsapi.ErrNoConsumer) {
			return err
		}
	}
	return nil
}

// pauseAll pauses all movable consumers, so that they share one wait for acks. It returns their names, and those of the
// other consumers.
func (h *handover) pauseAll(ctx context.Context) (names, others []string, _ error) {
	all, err := h.broker.list(ctx, "CONSUMER.LIST."+h.name)
	if err != nil {
		return nil, nil, err
	}
	for _, c := range all.Consumers {
		if !c.movable() {
			others = append(others, c.Name)
			continue
		}
		names = append(names, c.Name)
		if !c.Paused {
			h.mayResume[c.Name] = true
			if err := h.pause(ctx, c.Name, fields{"pause_until": movePause}); err != nil {
				return nil, nil, err
			}
		}
		if _, isWaiting := h.ackDeadlines[c.Name]; !isWaiting || !c.Paused {
			h.ackDeadlines[c.Name] = time.Now().Add(h.AckWait)
		}
	}
	return names, others, nil
}

// moveAll moves paused consumers. A refused one does not stop the others.
func (h *handover) moveAll(ctx context.Context, names []string) error {
	var refused []string
	var firstRefusal error
	for i, name := range names {
		c, err := h.awaitAcks(ctx, name, h.ackDeadlines[name])
		if hasCode(err, jsapi.ErrNoConsumer, jsapi.ErrSealed) { // it was deleted, or has expired
			continue
		}
		if err == nil {
			err = h.moveConsumer(ctx, c, c.Next(h.origin.newest()))
		}
		switch {
		case isRefusal(err):
			refused, firstRefusal = append(refused, name), cmp.Or(firstRefusal, err)
		case err != nil:
			return fmt.Errorf("these consumers are not moved: %s: %w", someOf(append(refused, names[i:]...)), err)
		}
	}
	if len(refused) > 0 {
		return fmt.Errorf("these consumers are not moved: %s: %w; do not connect their programs to the cluster yet; "+
			"change them in the broker, or raise the cluster's limits", someOf(refused), firstRefusal)
	}
	return nil
}

// pause sends a request to pause or resume a consumer of the broker, which may have been deleted.
func (h *handover) pause(ctx context.Context, name string, request fields) error {
	if err := h.broker.call(ctx, h.consumerSubject("PAUSE", name), request, nil); !hasCode(err, jsapi.ErrNoConsumer) {
		return err
	}
	return nil
}

// resume ends the pauses in mayResume.
func (h *handover) resume(ctx context.Context) error {
	for name := range h.mayResume {
		if err := h.pause(ctx, name, fields{}); err != nil {
			return err
		}
	}
	return nil
}

func (m *mover) consumerSubject(verb, consumer string) string {
	return "CONSUMER." + verb + "." + m.name + "." + consumer
}

// awaitAcks returns a paused consumer of the origin when all its messages are acked, or at the deadline.
func (m *mover) awaitAcks(ctx context.Context, name string, deadline time.Time) (*Consumer, error) {
	for {
		c := new(Consumer)
		if err := m.broker.call(ctx, m.consumerSubject("INFO", name), nil, c); err != nil || c.Unacked == 0 || time.Now().After(deadline) {
			return c, err
		}
		if err := wait.For(ctx, retryInterval); err != nil {
			return nil, err
		}
	}
}

// moveConsumer starts c in the cluster at the sequence next. It then deletes c in the broker: so its clients get an
// error there, and do not wait for messages that never come.
func (h *handover) moveConsumer(ctx context.Context, c *Consumer, next uint64) error {
	isReserved, err := h.putConsumer(ctx, c.Name, c.forCluster(next))
	if c.pausedByMove() && (isReserved || isRefusal(err)) { // no earlier run has started the copy
		h.mayResume[c.Name] = true
	}
	switch {
	case err != nil:
		return err
	case isReserved:
		if err := h.startConsumer(ctx, c, next); err != nil {
			return err
		}
	default: // clients may have used it since
		delete(h.mayResume, c.Name)
		if err := h.confirmStarted(ctx, c.Name); err != nil {
			return err
		}
		h.printf("the consumer %s is in the cluster already, and keeps its position there; in the broker it was at sequence %d", c.Name, next)
	}
	h.moved = append(h.moved, c.Name)
	return h.deleteConsumer(ctx, h.broker, c.Name)
}

// confirmStarted checks an answer that the cluster has a consumer which is not a reservation. A server that lags can show a
// deleted one. The list begins at the cluster's leader, which has applied each deletion first.
func (h *handover) confirmStarted(ctx context.Context, name string) error {
	all, err := h.cluster.list(ctx, "CONSUMER.LIST."+h.name)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(all.Consumers, func(c Consumer) bool { return c.Name == name && !c.pausedByMove() }) {
		return fmt.Errorf("the cluster's answers about the consumer %s differ", name)
	}
	return nil
}

// reserveAgain replaces the reservation for c with a new one.
func (h *handover) reserveAgain(ctx context.Context, c *Consumer, next uint64) error {
	if err := h.deleteConsumer(ctx, h.cluster, c.Name); err != nil {
		return err
	}
	_, err := h.putConsumer(ctx, c.Name, c.forCluster(next))
	return err
}

// startConsumer gives the reservation for c its position, and ends the pause.
func (h *handover) startConsumer(ctx context.Context, c *Consumer, next uint64) error {
	hasStartTime := c.Config.DeliverPolicy == jsapi.DeliverTime
	if hasStartTime { // the cluster has looked that time up before it had the messages
		if err := h.reserveAgain(ctx, c, next); err != nil {
			return err
		}
	}
	if c.needsReset(next) {
		err := h.cluster.call(ctx, h.consumerSubject("RESET", c.Name), fields{"seq": next}, nil)
		// The cluster refuses a sequence before the first message since the start time. That happens if the message
		// at next has expired. The new consumer then already starts at the right message.
		startsLater := hasStartTime && hasCode(err, jsapi.ErrInvalidReset)
		if err != nil && !startsLater {
			return err
		}
	}
	delete(h.mayResume, c.Name) // a request without an answer may take effect
	if err := h.endPause(ctx, c); err != nil {
		return err
	}
	h.printf("moved the consumer %s; it continues at sequence %d", c.Name, next)
	if c.Unacked > 0 {
		h.printf("warning: %s had %d unacked messages; it delivers them again, and also the acked ones after them", c.Name, c.Unacked)
	}
	if !c.keepsPolicy() {
		h.printf("warning: %s now has the deliver policy %s instead of %s; programs that create it must not change that", c.Name, jsapi.DeliverSeq, c.Config.DeliverPolicy)
	}
	return nil
}

// endPause returns when the cluster's copy of c is no longer a reservation. A cluster answers the request before it has
// stored it, and can lose it in an election.
func (h *handover) endPause(ctx context.Context, c *Consumer) error {
	var sent time.Time
	for start := time.Now(); time.Since(start) < h.Timeout; {
		if time.Since(sent) > attemptTimeout {
			if err := h.cluster.call(ctx, h.consumerSubject("PAUSE", c.Name), c.finalPause(), nil); err != nil {
				return err
			}
			sent = time.Now()
		}
		var started Consumer
		err := h.cluster.call(ctx, h.consumerSubject("INFO", c.Name), nil, &started)
		if err != nil || !started.pausedByMove() {
			return err
		}
		if err := wait.For(ctx, pauseInterval); err != nil {
			return err
		}
	}
	return fmt.Errorf("the cluster does not end the pause of %s: %w", c.Name, context.DeadlineExceeded)
}
