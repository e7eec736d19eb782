package jetstream

//vigil:pure

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/msgids"
	"vigil/broker/jetstream/internal/tasks"
	"vigil/internal/wire"
)

// addStream adds a stream and subscribes to its subjects.
func (e *engine) addStream(config api.StreamConfig, created time.Time, stored *store.Stream) *stream {
	s := e.newStream(config, created, stored)
	e.serveStream(s)
	return s
}

// newStream returns a stream with its stored message IDs and due times. The engine does not serve it yet.
func (e *engine) newStream(config api.StreamConfig, created time.Time, stored *store.Stream) *stream {
	s := &stream{engine: e, environment: e.environment, config: config, created: created, stored: stored, quotedName: api.Quote(config.Name), sids: make(map[string]string), consumers: newConsumerIndex(e.meter)}
	s.consumerEnv = s.newConsumerEnv()
	stored.OnRemoved(s.messageRemoved)
	s.duplicates = msgids.Load(stored, config.Storage == api.StorageMemory, e.clock.Now, e.clock.Offset)
	s.lastMsgID = s.duplicates.IdOf(stored.State().Last)
	s.loadDueTimes()
	s.batches = batches{make(map[string]*atomicBatch), make(map[string]*fastBatch)}
	s.transforms = newTransforms(&config)
	return s
}

// serveStream makes a result of newStream available to clients.
func (e *engine) serveStream(s *stream) {
	config := &s.config
	s.queue = e.scheduler.QueueOf(config.Name)
	s.queue.Claim()
	s.consumerEnv.Queue = s.queue
	if old := e.suspended[config.Name]; old != nil { // the store was opened again: the stream still has its subscriptions
		s.sids = old.sids
		for _, sid := range s.sids {
			e.streamBySID[sid] = streamSubscription{sid, s}
		}
	}
	s.expiry = tasks.Timer{At: e.clock.Now, Run: s.runDue, Owner: config.Name}
	e.scheduler.Add(&s.expiry)
	e.streams[config.Name] = s
	s.reserve(config.MaxBytes)
	s.usageChanged()
	e.measure(s)
	e.subscribe(s)
	s.updateSources()
}

// update sets a new configuration. Tasks remove the messages that it does not allow.
func (s *stream) update(config api.StreamConfig) {
	e := s.engine
	subjectsChanged, oldRetention := !slices.Equal(s.config.Subjects, config.Subjects), s.config.Retention
	s.config = config
	s.reserve(config.MaxBytes)
	s.transforms = newTransforms(&config)
	if !config.AllowAtomic {
		clear(s.batches.atomic)
	}
	if !config.AllowBatched {
		clear(s.batches.fast)
	}
	if subjectsChanged {
		e.unsubscribe(s, config.Subjects)
		e.subscribe(s)
	}
	s.saveConfig(s.stored.Limits())
	s.usageChanged()
	s.queue.Then(s.limitsTask())
	if oldRetention != config.Retention {
		s.deleteUnneeded(s.wholeStream())
	}
	s.thenExpire()
	s.updateSources()
	s.then(tasks.Once(func() { e.adviseStream(s, "UPDATED", "modify") }))
}

// limitsTask returns a task that removes the messages above the limits of the configuration, and then passes these limits
// to the store.
func (s *stream) limitsTask() tasks.Task {
	limits := s.config.StoreLimits()
	trim := s.stored.Trimmer(limits)
	return tasks.Task{Stream: s, Record: &tasks.Record{Kind: tasks.KindLimits}, Step: func() bool {
		if limits == s.stored.Limits() {
			return true
		}
		if !trim(s.meter.Step()) {
			return false
		}
		s.saveConfig(limits)
		return true
	}}
}

// subscribe subscribes to the stream's subjects. It skips subjects that have a subscription
// already.
func (e *engine) subscribe(s *stream) {
	e.subjectChanges++
	e.recent = streamSubscription{}
	for _, subject := range s.config.Subjects {
		if s.sids[subject] != "" {
			continue
		}
		e.lastSID++
		sid := strconv.Itoa(e.lastSID) + ":" + s.config.Name
		s.sids[subject] = sid
		e.subjects.Add(subject, s.config.Name)
		e.streamBySID[sid] = streamSubscription{sid, s}
		e.out.Data = wire.AppendSub(e.out.Data, subject, "", sid)
	}
}

// sidOf returns the ID of the subscription through which the stream gets the messages with a subject, or "".
func (s *stream) sidOf(target []byte) string {
	for pattern, sid := range s.sids {
		if (store.Filter{pattern}).Matches(target) {
			return sid
		}
	}
	return ""
}

// unsubscribe ends a stream's subscriptions, except those to the subjects in kept. Those stay open,
// so that no message is missed.
func (e *engine) unsubscribe(s *stream, kept []string) {
	e.subjectChanges++
	e.recent = streamSubscription{}
	isKept := setOf(kept)
	for subject, sid := range s.sids {
		if !isKept[subject] {
			delete(s.sids, subject)
			e.subjects.Remove(subject, s.config.Name)
			delete(e.streamBySID, sid)
			e.out.Data = wire.AppendUnsub(e.out.Data, sid, 0)
		}
	}
}

// subscribeAcks subscribes to a consumer's subjects for acks and flow control. One subscription to $JS.ACK.>
// would not do for a leaf node: it would receive the acks for the hub's consumers, too.
func (e *engine) subscribeAcks(c *streamConsumer) {
	names := c.stream.config.Name + "." + c.Name
	e.out.Data = wire.AppendSub(e.out.Data, "$JS.ACK."+names+".>", "", consumerSID(sidAck, c))
	if c.Config.FlowControl {
		e.out.Data = wire.AppendSub(e.out.Data, "$JS.FC."+names+".>", "", consumerSID(sidFlowControl, c))
	}
}

// unsubscribeAcks undoes subscribeAcks.
func (e *engine) unsubscribeAcks(c *streamConsumer) {
	e.out.Data = wire.AppendUnsub(e.out.Data, consumerSID(sidAck, c), 0)
	if c.Config.FlowControl {
		e.out.Data = wire.AppendUnsub(e.out.Data, consumerSID(sidFlowControl, c), 0)
	}
}

// consumerSID returns the ID of a consumer's subscription. It has no colon, which marks the subscription of a
// stream. A slash replaces it, because names contain none.
func consumerSID(prefix string, c *streamConsumer) string {
	return strings.ReplaceAll(prefix+"."+c.stream.config.Name+"."+c.Name, ":", "/")
}
