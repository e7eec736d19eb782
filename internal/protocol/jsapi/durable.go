package jsapi

import "time"

const (
	// MaxPrefetch is the highest max_ack_pending that subscriber.Durable sets.
	MaxPrefetch = 256
	// DurableAckWait is how long its consumer waits for an ack or an in-progress message before it delivers a message to
	// another program.
	DurableAckWait = 5 * time.Second
)

// RepeatWarning follows each advice that leads to a new consumer.
const RepeatWarning = "a new consumer may run finished jobs again, except in a work queue"

// IsMadeByDurable reports whether a consumer has the settings that every build of Durable has used.
// Only such a consumer is changed. It has no max_deliver, so a wrong guess cannot lose a message.
func (c *ConsumerConfig) IsMadeByDurable(subject string) bool {
	hasOurLimit := 1 <= c.MaxAckPending && c.MaxAckPending <= MaxPrefetch
	return c.AckWait == DurableAckWait && c.MaxDeliver <= 0 && hasOurLimit && c.Filter == subject
}
