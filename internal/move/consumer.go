package move

//vigil:pure

import (
	"time"

	"vigil/internal/protocol/jsapi"
)

// movePause is the end of the pauses that a move sets. The date distinguishes them from the pauses of users.
var movePause = time.Date(2222, 2, 22, 22, 22, 22, 0, time.UTC)

// Consumer is the response to CONSUMER.INFO.
type Consumer struct {
	jsapi.Consumer
	allConfig fields // the configuration, also with the fields that jsapi does not have
}

// UnmarshalJSON implements json.Unmarshaler.
func (c *Consumer) UnmarshalJSON(data []byte) (err error) {
	if err := c.Consumer.UnmarshalJSON(data); err != nil || c.Whole == nil {
		return err
	}
	c.allConfig, err = parseFields(c.Whole)
	return err
}

// movable reports whether the consumer is created in the cluster. That is so if it is meant to outlive its clients. A
// push consumer is moved, too: it reaches its subscriber over the leaf connection, and could not send it an error. An
// ordered one is not, because its client creates another one, and gets the error then.
func (c *Consumer) movable() bool {
	config := &c.Config
	isDurable := config.Durable != "" || config.InactiveThreshold == 0
	isOrdered := config.FlowControl && config.AckPolicy == jsapi.AckNone && config.MaxDeliver == 1
	return !config.Sourcing && (isDurable || config.DeliverSubject != "" && !isOrdered)
}

// pausedByMove reports whether a move has paused the consumer.
func (c *Consumer) pausedByMove() bool { return c.Config.PauseUntil.Equal(movePause) }

// Next returns the sequence at which the consumer continues in the cluster: that of its first message without an ack.
// newest is as in Compare: the cluster may use the sequences after it for new messages.
func (c *Consumer) Next(newest uint64) uint64 {
	if c.Unacked > 0 {
		return min(c.AckFloor.Stream, newest) + 1
	}
	return min(c.Delivered.Stream, newest) + 1
}

// keepsPolicy reports whether the consumer can have its deliver policy in the cluster. The other policies depend on
// the time at which the consumer is created, and do not allow a reset.
func (c *Consumer) keepsPolicy() bool {
	p := c.Config.DeliverPolicy
	return p == jsapi.DeliverAll || p == jsapi.DeliverSeq || p == jsapi.DeliverTime
}

// needsReset reports whether the consumer of forCluster would start before next.
func (c *Consumer) needsReset(next uint64) bool {
	return c.keepsPolicy() && next > max(c.Config.StartSeq, 1)
}

// forCluster returns the configuration of the consumer in the cluster. It is paused until it has its position.
func (c *Consumer) forCluster(next uint64) fields {
	f := c.allConfig.without("num_replicas") // as many as the stream has
	f["pause_until"] = movePause
	if !c.keepsPolicy() {
		f["deliver_policy"], f["opt_start_seq"] = jsapi.DeliverSeq, next
	}
	return f
}

// forReservation is like forCluster, for the time in which the broker's consumer still delivers.
func (c *Consumer) forReservation() fields {
	f := c.forCluster(c.Next(c.Delivered.Stream))
	if c.Config.Heartbeat > 0 { // a paused consumer sends heartbeats, and its clients would see wrong sequences
		f["deliver_subject"] = "_VIGIL.reserved." + c.Name
	}
	return f
}

// finalPause returns the request that ends the move's pause in the cluster. A user's pause continues there.
func (c *Consumer) finalPause() fields {
	if c.Paused && !c.pausedByMove() {
		return fields{"pause_until": c.Config.PauseUntil}
	}
	return fields{}
}
