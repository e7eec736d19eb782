package position

import (
	"slices"
	"time"

	"vigil/internal/protocol/jsapi"
)

const (
	// repeatedAcks is the number of acks that the server may have received, but not stored yet.
	repeatedAcks = 256
	// ackStoreTime is how long a server may need to store an ack. Older acks are not repeated: an
	// operator may have reset the consumer since then, and they would finish the repeated jobs.
	ackStoreTime = 2 * time.Second
)

// Jobs has the jobs of a subscription with Workers. It has no position: the consumer knows which
// jobs are open.
type Jobs struct {
	identity Identity
	delay    delayedStart

	open  map[ID]string // the ack subjects of the jobs that were received and not finished
	acked []sentAck     // the latest ones; the server may not have stored them
	// overdue has the jobs that were handed on after JobTimeout, and still occupy a handler.
	overdue []*Overdue
	maxOpen int // the most jobs that were open at once

	maxSeq          uint64    // no delivery had a higher sequence
	maxAckedSeq     uint64    // no ack in acked has a higher sequence
	consumerCreated time.Time // identifies the consumer of these jobs
}

type sentAck struct {
	unackedMsg
	at time.Time
}

// Overdue is a job that was handed on after JobTimeout.
type Overdue unackedMsg

// NewJobs returns Jobs without a consumer.
func NewJobs() Jobs { return Jobs{open: make(map[ID]string)} }

// Identity returns the part that all readers have.
func (j *Jobs) Identity() *Identity { return &j.identity }

// HandleLoss records since when a lost connection delays the first consumer.
func (j *Jobs) HandleLoss(delayedAt time.Time) { j.delay.begin(delayedAt) }

// FirstStart returns the start of the first consumer. After a delay, FromNow must include the jobs
// that were stored meanwhile. In a work queue, it includes all jobs anyway.
func (j *Jobs) FirstStart(wanted Start, s *jsapi.Stream, now time.Time) Start {
	skipsStored := wanted.kind == atEnd && s.Config.Retention != jsapi.WorkQueue
	if hasTime := !s.Timestamp.IsZero(); skipsStored && j.delay.isActive() && hasTime { // nats-server 2.9 does not send it
		return FromTime(j.delay.serverTime(s, now))
	}
	return wanted
}

// ConsumerDeleted makes all ack subjects invalid. It reports whether s is a new stream, so that no job can run twice.
func (j *Jobs) ConsumerDeleted(s *jsapi.Stream) (isNewStream bool) {
	j.forgetFrom(0)
	return s.IsAllNewerThan(j.consumerCreated)
}

// Plan prepares q.Run. It returns an error for a consumer that would skip jobs.
func (j *Jobs) Plan(q *Inquiry, s *jsapi.Stream, c *jsapi.Consumer, conn Connection) error {
	if c.IsAheadOf(s) {
		return refuseAhead(c, s)
	}
	j.identity.plan(q, s, c, conn, s.IsAllNewerThan(j.consumerCreated))
	return nil
}

// Conclude applies the result of q. It keeps old acks from finishing new jobs, if the stream has lost its end. It returns
// a warning if the consumer may have skipped such jobs.
func (j *Jobs) Conclude(q *Inquiry) error {
	j.identity.concludeForJobs(q)
	if q.verdict.kind == endLost {
		j.forgetFrom(q.verdict.firstNew)
	}
	if q.verdict.isSkippedBy(q.consumer, q.stream) {
		return skippedError(q.consumer, q.stream, q.verdict.firstNew, q.end)
	}
	return nil
}

// Busy returns the number of jobs that take the place of a handler.
func (j *Jobs) Busy() int { return len(j.open) + len(j.overdue) }

// Add records a delivery of this size. It returns false if a handler has that job already, after an outage.
func (j *Jobs) Add(id ID, size int, ackSubject string) (isNew bool) {
	j.identity.advance(id, size)
	if id.seq <= j.maxAckedSeq { // a new job needs no search
		j.forgetAck(id) // this time, the handler may call Retry
	}
	if id.seq <= j.maxSeq { // the stream may have been replaced between two requests, without any error
		j.clearAckSubjects(func(old ID) bool { return old.seq == id.seq && old != id })
	}
	j.maxSeq = max(j.maxSeq, id.seq)
	_, isOpen := j.open[id]
	j.open[id] = ackSubject
	j.maxOpen = max(j.maxOpen, len(j.open))
	return !isOpen
}

func (j *Jobs) forgetAck(id ID) {
	for i := range j.acked { // after JobTimeout, several handlers may have acked it
		if j.acked[i].ID == id {
			j.acked[i] = sentAck{}
		}
	}
}

// Finish removes a job, and returns its ack subject. That is empty if the consumer does not know
// the delivery any more.
func (j *Jobs) Finish(id ID) (ackSubject string) {
	ackSubject = j.open[id]
	delete(j.open, id)
	return ackSubject
}

// Ack is like Finish, for a job that is done.
func (j *Jobs) Ack(id ID, now time.Time) (ackSubject string) {
	ackSubject = j.Finish(id)
	j.recordAck(id, ackSubject, now)
	return ackSubject
}

// MarkOverdue is like Finish, but the job keeps its place. Its next delivery counts as a new job.
func (j *Jobs) MarkOverdue(id ID) (_ *Overdue, ackSubject string) {
	job := &Overdue{ID: id, ackSubject: j.Finish(id)}
	j.overdue = append(j.overdue, job)
	return job, job.ackSubject
}

// FinishOverdue frees that place. It returns an ack subject only if the job is done.
func (j *Jobs) FinishOverdue(job *Overdue, isDone bool, now time.Time) (ackSubject string) {
	j.overdue = slices.DeleteFunc(j.overdue, func(other *Overdue) bool { return other == job })
	if !isDone {
		return ""
	}
	j.recordAck(job.ID, job.ackSubject, now)
	return job.ackSubject
}

// recordAck keeps an ack, to repeat it after a lost connection. All open jobs may finish during that outage.
func (j *Jobs) recordAck(id ID, ackSubject string, now time.Time) {
	if keep := repeatedAcks + j.maxOpen; len(j.acked) >= 2*keep {
		j.acked = append(j.acked[:0], j.acked[keep:]...)
	}
	j.maxAckedSeq = max(j.maxAckedSeq, id.seq)
	j.acked = append(j.acked, sentAck{unackedMsg{ID: id, ackSubject: ackSubject}, now})
}

// ConsumerStarted returns the ack subjects of the acks to repeat. worked is the last time at which
// the previous start was known to work. An ack has only a sequence, so it must not reach a consumer
// that may have given that sequence to another job.
func (j *Jobs) ConsumerStarted(
	stream *jsapi.Stream, consumer *jsapi.Consumer, worked time.Time,
) []string {
	j.clearAckSubjects(func(id ID) bool {
		isFromOlderStream := stream.State.Messages > 0 && id.seq >= stream.State.FirstSeq &&
			id.stored < stream.State.FirstTime.UnixNano()
		return id.seq > consumer.Delivered.Stream || isFromOlderStream
	})
	if !consumer.Created.Equal(j.consumerCreated) {
		j.acked = nil
	}
	j.consumerCreated = consumer.Created
	// The stream may have lost its end, and use the sequences of forgotten deliveries again.
	j.acked = slices.DeleteFunc(j.acked, func(a sentAck) bool { return a.seq > consumer.Delivered.Stream })
	var recent []unackedMsg
	for _, ack := range j.acked {
		if worked.Sub(ack.at) < ackStoreTime {
			recent = append(recent, ack.unackedMsg)
		}
	}
	return openAckSubjects(recent, consumer)
}

// forgetFrom makes the ack subjects invalid from this sequence on.
func (j *Jobs) forgetFrom(seq uint64) {
	j.acked = slices.DeleteFunc(j.acked, func(a sentAck) bool { return a.seq >= seq })
	j.clearAckSubjects(func(id ID) bool { return id.seq >= seq })
}

func (j *Jobs) clearAckSubjects(isInvalid func(ID) bool) {
	for id := range j.open {
		if isInvalid(id) {
			j.open[id] = ""
		}
	}
	for _, job := range j.overdue {
		if isInvalid(job.ID) {
			job.ackSubject = ""
		}
	}
}

// Reserved returns the ack subjects of the open jobs.
func (j *Jobs) Reserved() (ackSubjects []string) {
	for _, subject := range j.open {
		if subject != "" {
			ackSubjects = append(ackSubjects, subject)
		}
	}
	return ackSubjects
}
