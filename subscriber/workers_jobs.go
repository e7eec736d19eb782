package subscriber

//vigil:pure

import (
	"time"

	"vigil/internal/jsapi"
)

// repeatedAcks is the least number of acks that are sent again after a lost connection.
const repeatedAcks = 256

// jobs has the jobs of a subscription with Workers. It has no position: the consumer knows which
// jobs are open.
type jobs struct {
	open  map[storedID]string // the ack subjects of the jobs that were received and not finished
	acked []unackedMsg        // the latest finished jobs; the server may not have stored their acks

	streamCreated time.Time // identifies the stream of these jobs
}

// add records a delivery. It returns false if a handler has that job already, after an outage.
func (j *jobs) add(id storedID, ackSubject string) (isNew bool) {
	_, isOpen := j.open[id]
	j.open[id] = ackSubject
	return !isOpen
}

// finish removes a job, and returns its ack subject. That is empty if the consumer does not know
// the delivery any more.
func (j *jobs) finish(id storedID) (ackSubject string) {
	ackSubject = j.open[id]
	delete(j.open, id)
	return ackSubject
}

// recordAck keeps an ack, to repeat it.
func (j *jobs) recordAck(id storedID, ackSubject string) {
	if len(j.acked) >= 2*repeatedAcks {
		j.acked = append(j.acked[:0], j.acked[repeatedAcks:]...)
	}
	j.acked = append(j.acked, unackedMsg{storedID: id, ackSubject: ackSubject})
}

// consumerStarted returns the ack subjects of the acks to repeat. An ack has only a sequence, so it
// must not reach a consumer that may have given that sequence to another job.
func (j *jobs) consumerStarted(stream *jsapi.Stream, consumer *jsapi.Consumer) []string {
	if !stream.Created.Equal(j.streamCreated) {
		j.acked = nil
	}
	j.streamCreated = stream.Created
	for id := range j.open {
		isFromOlderStream := stream.State.Messages > 0 && id.seq >= stream.State.FirstSeq &&
			id.stored < stream.State.FirstTime.UnixNano()
		if id.seq > consumer.Delivered.Stream || isFromOlderStream {
			j.open[id] = ""
		}
	}
	return openAckSubjects(j.acked, consumer)
}

// consumerDeleted makes all ack subjects invalid.
func (j *jobs) consumerDeleted() {
	j.acked = nil
	for id := range j.open {
		j.open[id] = ""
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
