package move

import (
	"context"
	"fmt"
	"time"

	"vigil/internal/jsapi"
	"vigil/internal/wait"
)

// moveConsumers moves the durable consumers. It first pauses all of them, so that they share one wait for acks.
func (m *mover) moveConsumers(ctx context.Context) error {
	all, err := m.broker.list(ctx, "CONSUMER.LIST."+m.name)
	if err != nil {
		return err
	}
	var names []string
	for _, c := range all.Consumers {
		if !c.durable() {
			m.printf("warning: the consumer %s is not durable, and is not moved; connect its client to the cluster", c.Name)
			continue
		}
		names = append(names, c.Name)
		if c.Paused {
			continue
		}
		if err := m.broker.call(ctx, m.consumerSubject("PAUSE", c.Name), fields{"pause_until": movePause}, nil); err != nil {
			return err
		}
	}
	newest, err := m.broker.newest(ctx, m.name)
	if err != nil {
		return err
	}
	deadline := time.Now().Add(m.AckWait)
	for _, name := range names {
		c, err := m.awaitAcks(ctx, name, deadline)
		if err == nil {
			err = m.moveConsumer(ctx, c, c.Next(newest))
		}
		if err != nil {
			return fmt.Errorf("the stream is switched, but its consumer %s is not moved: %w; run the command again, "+
				"or create the consumer in the cluster yourself first", name, err)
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

// moveConsumer creates c in the cluster, where it starts at the sequence next. It then deletes c in the broker: so its
// clients get an error there, and do not wait for messages that never come.
func (m *mover) moveConsumer(ctx context.Context, c *Consumer, next uint64) error {
	var target Consumer
	err := m.cluster.call(ctx, m.consumerSubject("INFO", c.Name), nil, &target)
	if hasCode(err, jsapi.ErrNoConsumer) {
		err = m.cluster.call(ctx, m.consumerSubject("CREATE", c.Name), fields{"stream_name": m.name, "config": c.forCluster(next)}, &target)
	}
	switch {
	case err != nil:
		return err
	case target.pausedByMove():
		if err := m.startConsumer(ctx, c, next); err != nil {
			return err
		}
	default: // clients may have used it since
		m.printf("the consumer %s is in the cluster already, and keeps its position there; in the broker it was at sequence %d", c.Name, next)
	}
	if err := m.broker.call(ctx, m.consumerSubject("DELETE", c.Name), nil, nil); !hasCode(err, jsapi.ErrNoConsumer) {
		return err
	}
	return nil
}

// startConsumer gives the cluster's paused copy of c its position, and ends the pause.
func (m *mover) startConsumer(ctx context.Context, c *Consumer, next uint64) error {
	if c.needsReset(next) {
		err := m.cluster.call(ctx, m.consumerSubject("RESET", c.Name), fields{"seq": next}, nil)
		// The cluster refuses a sequence before the first message since the start time. That happens if the message
		// at next has expired. The new consumer then already starts at the right message.
		startsLater := c.Config.DeliverPolicy == jsapi.DeliverTime && hasCode(err, jsapi.ErrInvalidReset)
		if err != nil && !startsLater {
			return err
		}
	}
	if err := m.cluster.call(ctx, m.consumerSubject("PAUSE", c.Name), c.finalPause(), nil); err != nil {
		return err
	}
	m.printf("moved the consumer %s; it continues at sequence %d", c.Name, next)
	if c.Unacked > 0 {
		m.printf("warning: %s had %d unacked messages; it delivers them again, and also the acked ones after them", c.Name, c.Unacked)
	}
	if !c.keepsPolicy() {
		m.printf("warning: %s now has the deliver policy %s instead of %s; programs that create it must not change that", c.Name, jsapi.DeliverSeq, c.Config.DeliverPolicy)
	}
	return nil
}
