package engine

import (
	"strconv"
	"strings"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/output"
	"vigil/internal/protocol/subject"
	"vigil/internal/protocol/wire"
)

// subscriptions has the subscriptions of an engine at the broker. It appends SUB and UNSUB to the output, and finds the
// receiver of each message by its subscription ID.
//
// A stream's ID is <number>:<stream>, and a listener's is only a number.
type subscriptions struct {
	out *output.Buffer

	lastNumber int
	streams    map[string]streamSubscription // by ID
	listeners  map[string]func(*wire.Op)     // by ID
	// recent is the last result of streamOf. It must be reset when streams changes.
	recent streamSubscription
	// subjects has the name of the stream for each subject with a subscription.
	subjects subject.Tree[string]
	// changes is incremented whenever the streams that store a subject may have changed. Code that keeps such a list
	// then searches again.
	changes uint64
}

type streamSubscription struct {
	sid    string
	stream *stream
}

// The IDs of the subscriptions that belong to neither a stream nor a listener.
const (
	sidAPI = "api"
	// These two are prefixes: each consumer has its own subscriptions.
	sidAck         = "ack"
	sidFlowControl = "fc"
)

func newSubscriptions(out *output.Buffer) subscriptions {
	return subscriptions{out: out, streams: make(map[string]streamSubscription), listeners: make(map[string]func(*wire.Op))}
}

func (x *subscriptions) sub(subject, sid string) {
	x.out.Data = wire.AppendSub(x.out.Data, subject, "", sid)
}
func (x *subscriptions) unsub(sid string) { x.out.Data = wire.AppendUnsub(x.out.Data, sid, 0) }

func (x *subscriptions) nextNumber() string {
	x.lastNumber++
	return strconv.Itoa(x.lastNumber)
}

// listen subscribes to a subject, and calls handle for each message until stop is called. The message is valid only
// during the call.
func (x *subscriptions) listen(subject string, handle func(*wire.Op)) (stop func()) {
	sid := x.nextNumber()
	x.listeners[sid] = handle
	x.sub(subject, sid)
	return func() {
		delete(x.listeners, sid)
		x.unsub(sid)
	}
}

// listenerOf returns the function that was passed to listen for a subscription, or nil.
func (x *subscriptions) listenerOf(sid []byte) func(*wire.Op) { return x.listeners[string(sid)] }

// streamOf returns the stream that has a subscription, or nil. Most messages have the ID of the previous one.
func (x *subscriptions) streamOf(sid []byte) *stream {
	if x.recent.sid == string(sid) {
		return x.recent.stream
	}
	sub := x.streams[string(sid)]
	if sub.stream != nil {
		x.recent = sub
	}
	return sub.stream
}

// streamsChanged must be called when a stream has stopped although it keeps its subscriptions.
func (x *subscriptions) streamsChanged() {
	x.changes++
	x.recent = streamSubscription{}
}

// subscribe subscribes to those subjects of a stream that have no subscription yet.
func (x *subscriptions) subscribe(s *stream) {
	x.streamsChanged()
	for _, subject := range s.config.Subjects {
		if s.sids[subject] != "" {
			continue
		}
		sid := x.nextNumber() + ":" + s.config.Name
		s.sids[subject] = sid
		x.subjects.Add(subject, s.config.Name)
		x.streams[sid] = streamSubscription{sid, s}
		x.sub(subject, sid)
	}
}

// unsubscribe ends a stream's subscriptions, except those to the subjects in kept. Those stay open, so that no message is
// missed.
func (x *subscriptions) unsubscribe(s *stream, kept []string) {
	x.streamsChanged()
	isKept := setOf(kept)
	for subject, sid := range s.sids {
		if !isKept[subject] {
			delete(s.sids, subject)
			x.subjects.Remove(subject, s.config.Name)
			delete(x.streams, sid)
			x.unsub(sid)
		}
	}
}

// handOver passes the subscriptions of a suspended stream to the stream that replaces it.
func (x *subscriptions) handOver(old, s *stream) {
	x.streamsChanged()
	s.sids = old.sids
	for _, sid := range s.sids {
		x.streams[sid] = streamSubscription{sid, s}
	}
}

// subscribeAcks subscribes to a consumer's subjects for acks and flow control. One subscription to $JS.ACK.> would not do
// for a leaf node: it would receive the acks for the hub's consumers, too.
func (x *subscriptions) subscribeAcks(stream string, c *api.ConsumerConfig) {
	names := stream + "." + c.Name
	x.sub("$JS.ACK."+names+".>", consumerSID(sidAck, names))
	if c.FlowControl {
		x.sub("$JS.FC."+names+".>", consumerSID(sidFlowControl, names))
	}
}

// unsubscribeAcks undoes subscribeAcks.
func (x *subscriptions) unsubscribeAcks(stream string, c *api.ConsumerConfig) {
	names := stream + "." + c.Name
	x.unsub(consumerSID(sidAck, names))
	if c.FlowControl {
		x.unsub(consumerSID(sidFlowControl, names))
	}
}

// consumerSID returns the ID of a consumer's subscription. It has no colon, which marks the subscription of a stream. A
// slash replaces it, because names contain none.
func consumerSID(prefix, names string) string { return strings.ReplaceAll(prefix+"."+names, ":", "/") }

// setOf returns the elements of a list as a set.
func setOf(list []string) map[string]bool {
	set := make(map[string]bool, len(list))
	for _, element := range list {
		set[element] = true
	}
	return set
}
