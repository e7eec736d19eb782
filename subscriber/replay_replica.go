package subscriber

//vigil:pure

import (
	"errors"
	"time"

	"vigil/internal/protocol/jsapi"
)

const (
	// stuckAfter is how long a consumer may stay at one position before the end of its stream.
	stuckAfter = 1500 * time.Millisecond
	// maxStuckConsumers in a row are reported. Each further one gets lookInterval.
	maxStuckConsumers = 10
)

var errStuckReplicas = errors.New("one consumer after another has stopped before the end of the " +
	"stream; check the stream's replicas, and restart the server of one that is behind")

// replicaWatch finds a consumer without acks whose replica has stopped storing. Its heartbeats
// continue, but their position stays before the end that the stream's leader has reported. A healthy
// consumer passes the messages of other subjects after each heartbeat, so a rare subject is no
// special case.
type replicaWatch struct {
	end        uint64    // of the stream; 0 without replicas
	position   uint64    // in the last heartbeat
	since      time.Time // the first heartbeat with that position before end, or zero
	stuck      int       // counts the consumers that were left since one has reached end
	server     string    // of the consumer; empty if it is unknown
	leftServer string    // of the last consumer that was stuck
}

// consumerStarted reports whether the consumer is at the replica that was just left. The cluster
// chooses one at random.
func (w *replicaWatch) consumerStarted(stream *jsapi.Stream, consumer *jsapi.Consumer) (isStuck bool) {
	w.since = time.Time{}
	w.handleStream(stream)
	w.server = ""
	if consumer.Cluster != nil && stream.IsReplicated() {
		w.server = consumer.Cluster.Leader
	}
	isSameServer := w.server != "" && w.server == w.leftServer
	isStuck = isSameServer && 0 < w.stuck && w.stuck < maxStuckConsumers
	if isStuck {
		w.stuck++
	}
	return isStuck
}

func (w *replicaWatch) handleStream(stream *jsapi.Stream) {
	w.end = 0
	if stream.IsReplicated() && stream.State.Messages > 0 {
		w.end = stream.State.LastSeq
	}
}

// advance records a position from a delivery or a heartbeat.
func (w *replicaWatch) advance(position uint64) {
	if position >= w.end {
		w.stuck = 0
	}
}

// handleHeartbeat reports whether the reader needs another consumer.
func (w *replicaWatch) handleHeartbeat(position uint64, now time.Time) (isStuck bool) {
	w.advance(position)
	switch {
	case position >= w.end:
		w.since = time.Time{}
	case w.since.IsZero() || position != w.position:
		w.position = position
		w.since = now
	case now.Sub(w.since) >= w.timeout():
		w.stuck++
		w.leftServer = w.server
		return true
	}
	return false
}

func (w *replicaWatch) timeout() time.Duration {
	if w.stuck < maxStuckConsumers {
		return stuckAfter
	}
	return lookInterval
}

// err returns the error to report, or nil.
func (w *replicaWatch) err() error {
	if w.stuck >= maxStuckConsumers {
		return errStuckReplicas
	}
	return nil
}
