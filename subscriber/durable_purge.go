package subscriber

//vigil:pure

import (
	"strconv"
	"strings"
	"time"

	"vigil/internal/protocol/jsapi"
)

const (
	// purgeCheckAfter lets a purge be found before proofOverdueAfter.
	purgeCheckAfter = 3 * time.Second
	// maxPurgedHoles limits the list of the stream's holes to less than the default max_payload.
	maxPurgedHoles = 50_000
)

// holeListSize returns the maximum size of the list of a stream's holes, in bytes.
func holeListSize(s *jsapi.StreamState) int {
	return int(s.Holes()) * len(strconv.FormatUint(s.LastSeq, 10)+",")
}

// purgeCheck decides when a waiting reader looks for purged messages. After the purge of a subject,
// nats-server 2.10 still waits for their acks, but never delivers them again.
type purgeCheck struct {
	position storedID // the last admitted message
	dueAt    time.Time
}

// take reports whether a check is due. isStalled is true if the periodic check has found an obstacle.
func (p *purgeCheck) take(c *cursor, isStalled bool, now time.Time) bool {
	isWaiting := c.unacked.admitted() == 0 && (c.unacked.early > 0 || c.lacksSome() || isStalled)
	if !isWaiting || p.position != c.lastAdmitted || p.dueAt.IsZero() {
		*p = purgeCheck{c.lastAdmitted, now.Add(purgeCheckAfter)}
	}
	if now.Before(p.dueAt) {
		return false
	}
	p.dueAt = now.Add(lookInterval)
	return true
}

// purgedAcks returns the ack subjects of the first deleted messages that the consumer may wait for.
// The server itself ends those before the stream's first message.
func (c *cursor) purgedAcks(consumer *jsapi.Consumer, s *jsapi.Stream) (subjects []string) {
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
