package subscriber

//vigil:pure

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

// jobs has the jobs of a subscription with Workers. It has no position: the consumer knows which
// jobs are open.
type jobs struct {
	open  map[storedID]string // the ack subjects of the jobs that were received and not finished
	acked []sentAck           // the latest ones; the server may not have stored them
	// overdue has the jobs that were handed on after JobTimeout, and still occupy a handler.
	overdue []*unackedMsg
	maxOpen int // the most jobs that were open at once

	maxSeq          uint64    // no delivery had a higher sequence
	maxAckedSeq     uint64    // no ack in acked has a higher sequence
	consumerCreated time.Time // identifies the consumer of these jobs
}

type sentAck struct {
	unackedMsg
	at time.Time
}

// add records a delivery. It returns false if a handler has that job already, after an outage.
func (j *jobs) add(id storedID, ackSubject string) (isNew bool) {
	if id.seq <= j.maxAckedSeq { // a new job needs no search
		j.forgetAck(id) // this time, the handler may call Retry
	}
	if id.seq <= j.maxSeq { // the stream may have been replaced between two requests, without any error
		j.clearAckSubjects(func(old storedID) bool { return old.seq == id.seq && old != id })
	}
	j.maxSeq = max(j.maxSeq, id.seq)
	_, isOpen := j.open[id]
	j.open[id] = ackSubject
	j.maxOpen = max(j.maxOpen, len(j.open))
	return !isOpen
}

func (j *jobs) forgetAck(id storedID) {
	for i := range j.acked { // after JobTimeout, several handlers may have acked it
		if j.acked[i].storedID == id {
			j.acked[i] = sentAck{}
		}
	}
}

// finish removes a job, and returns its ack subject. That is empty if the consumer does not know
// the delivery any more.
func (j *jobs) finish(id storedID) (ackSubject string) {
	ackSubject = j.open[id]
	delete(j.open, id)
	return ackSubject
}

// markOverdue ends the reservation of an open job. Its next delivery counts as a new job.
func (j *jobs) markOverdue(id storedID) *unackedMsg {
	subject := j.finish(id)
	job := &unackedMsg{storedID: id, ackSubject: subject}
	j.overdue = append(j.overdue, job)
	return job
}

func (j *jobs) finishOverdue(job *unackedMsg) {
	j.overdue = slices.DeleteFunc(j.overdue, func(other *unackedMsg) bool { return other == job })
}

// recordAck keeps an ack, to repeat it after a lost connection. All open jobs may finish during that outage.
func (j *jobs) recordAck(id storedID, ackSubject string, now time.Time) {
	if keep := repeatedAcks + j.maxOpen; len(j.acked) >= 2*keep {
		j.acked = append(j.acked[:0], j.acked[keep:]...)
	}
	j.maxAckedSeq = max(j.maxAckedSeq, id.seq)
	j.acked = append(j.acked, sentAck{unackedMsg{storedID: id, ackSubject: ackSubject}, now})
}

// consumerStarted returns the ack subjects of the acks to repeat. worked is the last time at which
// the previous start was known to work. An ack has only a sequence, so it must not reach a consumer
// that may have given that sequence to another job.
func (j *jobs) consumerStarted(
	stream *jsapi.Stream, consumer *jsapi.Consumer, worked time.Time,
) []string {
	j.clearAckSubjects(func(id storedID) bool {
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

// consumerDeleted makes all ack subjects invalid.
func (j *jobs) consumerDeleted() { j.forgetFrom(0) }

// forgetFrom makes the ack subjects invalid from this sequence on.
func (j *jobs) forgetFrom(seq uint64) {
	j.acked = slices.DeleteFunc(j.acked, func(a sentAck) bool { return a.seq >= seq })
	j.clearAckSubjects(func(id storedID) bool { return id.seq >= seq })
}

func (j *jobs) clearAckSubjects(isInvalid func(storedID) bool) {
	for id := range j.open {
		if isInvalid(id) {
			j.open[id] = ""
		}
	}
	for _, job := range j.overdue {
		if isInvalid(job.storedID) {
			job.ackSubject = ""
		}
	}
}

// reserved returns the ack subjects of the open jobs.
func (j *jobs) reserved() (ackSubjects []string) {
	for _, subject := range j.open {
		if subject != "" {
			ackSubjects = append(ackSubjects, subject)
		}
	}
	return ackSubjects
}
