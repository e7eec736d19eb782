package position

import (
	"strings"
	"time"

	"vigil/internal/protocol/jsapi"
)

const (
	// purgeCheckAfter lets a purge be found before proofOverdueAfter.
	purgeCheckAfter = 3 * time.Second
	// removalInterval is the time between two checks for removed messages.
	removalInterval = 20 * time.Second
)

// purgeCheck decides when a waiting reader looks for purged messages. After the purge of a subject,
// nats-server 2.10 still waits for their acks, but never delivers them again.
type purgeCheck struct {
	position ID // the last admitted message
	dueAt    time.Time
}

// TakePurgeCheck reports whether a check is due. isStalled is true if the periodic check has found an obstacle.
func (c *Cursor) TakePurgeCheck(isStalled bool, now time.Time) bool {
	p := &c.purge
	isWaiting := c.unacked.admitted() == 0 && (c.unacked.early > 0 || c.lacksSome() || isStalled)
	if !isWaiting || p.position != c.lastAdmitted || p.dueAt.IsZero() {
		*p = purgeCheck{c.lastAdmitted, now.Add(purgeCheckAfter)}
	}
	if now.Before(p.dueAt) {
		return false
	}
	p.dueAt = now.Add(removalInterval)
	return true
}

// PurgedAcks returns the ack subjects of the first deleted messages that the consumer may wait for.
// The server itself ends those before the stream's first message.
func (c *Cursor) PurgedAcks(consumer *jsapi.Consumer, s *jsapi.Stream) (subjects []string) {
	if consumer.Config.AckPolicy != jsapi.AckExplicit {
		return nil // an operator has replaced the consumer, and an ack may end earlier messages, too
	}
	model := c.reclaim.ackSubject // its newer form also names the domain
	if !strings.Contains(model, "."+s.Config.Name+"."+consumer.Name+".") {
		model = jsapi.EmptyAckSubject(s.Config.Name, consumer.Name)
	}
	for _, seq := range s.State.Deleted {
		mayBeUnacked := consumer.FinishedTo() < seq && seq <= consumer.Delivered.Stream
		if mayBeUnacked && len(subjects) < maxReclaimed {
			subjects = append(subjects, withSequences(model, seq, consumer.Delivered.Consumer))
		}
	}
	return subjects
}
