package jetstream

//vigil:pure

import (
	"math"
	"slices"
	"time"

	"vigil/broker/internal/service"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/tasks"
	"vigil/internal/subject"
)

// A stream with a mirror or with sources copies the messages of other streams, its origins. It has a
// copier for each origin. The copier stores the messages, and its reader gets them: a localReader
// from the store, a remoteReader from a consumer in another account or domain.

// streamSources has the state of a stream's mirror or sources.
type streamSources struct {
	copiers []*copier // in the order of the configuration
	// readers are the readers of other streams that have this stream as their origin.
	readers []*localReader
}

// copier copies the messages of one origin.
type copier struct {
	stream   *stream
	config   *api.SourceConfig
	key      api.SourceKey
	errors   *api.SourceErrors
	mappings []*subject.Mapping
	// consumerName is the name of the consumer on the origin, if the reader needs one.
	consumerName string
	reader       originReader
	position     sourcePosition
	timer        tasks.Timer
	turn         copierTurn
	closed       bool

	// originID is the identity that the origin had at the last contact, see stream.identity.
	originID string
	// lastContact is the last time at which the origin sent something, or 0.
	lastContact int64
	// caughtUp is set once the stream has had nearly all messages of the origin.
	caughtUp bool
	// problem is the reason why no messages are copied, or nil.
	problem    *api.Error
	retryDelay time.Duration
	// logged is the last problem in the log, and loggedAt the time of that line.
	logged   api.Error
	loggedAt int64
}

// originReader gets the messages of an origin, and passes them to copier.store.
type originReader interface {
	// run does the work that is due. It returns the time of its next call.
	run() (next int64)
	// lag returns the number of messages that are not copied yet.
	lag() uint64
	// close stops reading.
	close()
	// deleteConsumer deletes the consumer that the reader has created on the origin, if there is one.
	deleteConsumer()
}

// updateSources starts and stops copying, as the configuration says. The stream can be new or changed.
func (s *stream) updateSources() {
	s.engine.wakeCopiersOf(s.config.Name)
	old := s.sources.copiers
	byKey := make(map[api.SourceKey]*copier, len(old))
	for _, c := range old {
		byKey[c.key] = c
	}
	copiers := s.newCopiers()
	for i, c := range copiers {
		switch before := byKey[c.key]; {
		case before != nil && before.consumerName == c.consumerName && before.config.Equal(c.config):
			copiers[i] = before
			delete(byKey, c.key)
		case before != nil:
			c.start(&before.position)
		default:
			c.start(nil)
		}
	}
	s.sources.copiers = copiers
	s.retire(slices.DeleteFunc(old, func(c *copier) bool { return byKey[c.key] == nil }))
}

// newCopiers returns a copier for each origin. They are not started.
func (s *stream) newCopiers() (copiers []*copier) {
	e := s.engine
	id := s.config.Name + " " + e.accountName
	if e.domain != "" {
		id += " " + e.domain
	}
	id = api.ShortHash(id)
	uses := make(map[string]int)
	for _, config := range s.config.Sources {
		uses[config.Name]++
	}
	for _, config := range s.config.Origins() {
		c := &copier{stream: s, config: config, key: config.Key(), errors: s.config.SourceErrors()}
		c.mappings, _ = config.Mappings() // checkSources has refused invalid ones
		switch {                          // the names are those of nats-server
		case config.Consumer != nil:
			c.consumerName = config.Consumer.Name
		case c.isMirror():
			c.consumerName = "JS_MIRROR_" + id
		case uses[config.Name] > 1:
			c.consumerName = "JS_SRC_" + api.ShortHash(id+" "+c.key.String())
		default:
			c.consumerName = "JS_SRC_" + api.ShortHash(id)
		}
		copiers = append(copiers, c)
	}
	return copiers
}

// retire stops copiers that the stream no longer has. It deletes their positions and consumers,
// except those that the stream's other copiers use.
func (s *stream) retire(retired []*copier) {
	if len(retired) == 0 {
		return
	}
	keys, origins := make(map[api.SourceKey]bool), make(map[string]bool)
	for _, c := range s.sources.copiers {
		keys[c.key] = true
	}
	for _, c := range retired {
		c.close()
		origins[c.config.OriginName()] = true
		if !keys[c.key] {
			s.stored.RemoveConsumer(positionName(c.key))
		}
	}
	// New consumers are requested first. An origin with retention "interest" would otherwise delete the messages that
	// are not copied yet. For a local origin, its sweep does that.
	copiers := s.sources.copiers
	s.queue.Then(tasks.Task{Step: func() bool {
		for budget := s.meter.Step(); len(copiers) > 0; copiers = copiers[1:] {
			c := copiers[0]
			if s.Gone() != nil { // the store has failed, so the stream may have the retired copiers again
				return true
			}
			if r, ok := c.reader.(*remoteReader); !ok || r.state != remoteWaiting || !origins[c.config.OriginName()] {
				continue
			}
			if budget.Spent() {
				return false
			}
			s.scheduler.Set(&c.timer, c.run())
			if !c.position.isKnown() {
				return false
			}
		}
		s.deleteConsumersOf(retired)
		return true
	}})
}

// deleteConsumersOf deletes the consumers that retired copiers have created, except those that the stream still uses.
func (s *stream) deleteConsumersOf(retired []*copier) {
	used := make(map[[2]string]bool)
	for _, c := range s.sources.copiers {
		used[[2]string{c.config.OriginName(), c.consumerName}] = true
	}
	for _, c := range retired {
		if c.config.Consumer == nil && !used[[2]string{c.config.OriginName(), c.consumerName}] {
			c.reader.deleteConsumer()
		}
	}
}

// stopSources stops copying, because the stream is removed.
func (s *stream) stopSources() {
	retired := s.sources.copiers
	s.sources.copiers = nil
	s.retire(retired)
	s.wakeReaders()
}

// suspendSources stops copying, because the stream's store has failed. The stream that replaces it
// continues at the stored positions.
func (s *stream) suspendSources() {
	for _, c := range s.sources.copiers {
		c.close()
	}
	s.wakeReaders()
}

// wakeReaders must be called after a message was stored, so that other streams copy it.
func (s *stream) wakeReaders() {
	for _, r := range s.sources.readers {
		r.wake()
	}
}

// wakeCopiersOf wakes the copiers of a local origin that was created or changed.
func (e *engine) wakeCopiersOf(origin string) {
	for r := range e.localReaders[origin] {
		r.wake()
	}
}

// identity tells a stream from an earlier one with the same name. It is computed as in nats-server.
func (s *stream) identity() string { return api.ShortHash(s.created.UTC().Format(time.RFC3339Nano)) }

// start starts copying, at the given position or else at the stored one.
func (c *copier) start(from *sourcePosition) {
	e := c.stream.engine
	if from != nil {
		c.position = *from
		c.position.attach()
	} else {
		c.position.load(c.stream, c.key)
	}
	c.timer = tasks.Timer{At: e.clock.Now, Run: c.run, Owner: c.stream.config.Name}
	if e.isLocal(c.config) {
		c.reader, c.timer.Owner = newLocalReader(c), c.config.Name
	} else {
		c.reader = &remoteReader{copier: c}
	}
	if c.isMirror() {
		e.mirrors[c.config.Name] = append(e.mirrors[c.config.Name], c)
	}
	e.scheduler.Add(&c.timer)
}

func (c *copier) close() {
	e, origin := c.stream.engine, c.config.Name
	c.closed = true
	c.reader.close()
	e.scheduler.Remove(&c.timer)
	if e.mirrors[origin] = slices.DeleteFunc(e.mirrors[origin], func(other *copier) bool { return other == c }); len(e.mirrors[origin]) == 0 {
		delete(e.mirrors, origin)
	}
}

func (c *copier) run() (next int64) {
	if c.timer.Owner != c.stream.config.Name && !c.awaitTurn() {
		return math.MaxInt64
	}
	if !c.position.recover(c.stream.engine, c.key) {
		return c.stream.clock.Now
	}
	return c.reader.run()
}

// awaitTurn is for a copier that runs in the queue of its local origin. It reports whether the copier may change its own
// stream, too. If not, it wakes the copier after the operations that this stream has now. The copier then only waits for
// an operation in progress. Otherwise a busy stream would never get its copies.
func (c *copier) awaitTurn() (ok bool) {
	q := c.stream.queue
	if q.IsIdle() || c.turn == turnReached && !q.InProgress() {
		c.turn = turnNone
		return true
	}
	if c.turn != turnAwaited {
		c.turn = turnAwaited
		q.Wait(tasks.Task{Stream: c.stream, Step: tasks.Once(func() {
			if c.turn = turnReached; !c.closed {
				c.wake()
			}
		})})
	}
	return false
}

// copierTurn is the place of a copier in the queue of its stream.
type copierTurn uint8

const (
	turnNone copierTurn = iota
	turnAwaited
	turnReached
)

func (c *copier) wake() { c.stream.scheduler.SetBy(&c.timer, c.stream.clock.Now) }

func (c *copier) isMirror() bool { return c.errors == api.ErrorsOfMirror }

// copied returns the sequence in the origin up to which the messages are copied.
func (c *copier) copied() uint64 {
	if c.isMirror() {
		return c.stream.stored.State().Last
	}
	return c.position.seq
}

// skipTo makes a mirror pass the sequences up to last, which it will not get from the origin.
func (c *copier) skipTo(last uint64) {
	if c.isMirror() && !c.stream.config.Sealed {
		c.stream.stored.Skip(min(last, maxSeq))
	}
}

// consumerConfig returns the part of a consumer's configuration that local and remote origins share.
// The consumer starts at the first message that is not copied yet.
func (c *copier) consumerConfig() api.ConsumerConfig {
	config := api.ConsumerConfig{Name: c.consumerName, DeliverPolicy: api.DeliverAll, ReplayPolicy: api.ReplayInstant, FlowControl: true, Heartbeat: time.Second}
	switch {
	case c.copied() > 0:
		config.DeliverPolicy, config.OptStartSeq = api.DeliverFromSeq, c.copied()+1
	case c.config.OptStartSeq > 0:
		config.DeliverPolicy, config.OptStartSeq = api.DeliverFromSeq, c.config.OptStartSeq
	case c.config.OptStartTime != nil:
		config.DeliverPolicy, config.OptStartTime = api.DeliverFromTime, c.config.OptStartTime
	}
	if f := c.config.Filter(); len(f) == 1 {
		config.FilterSubject = f[0]
	} else {
		config.FilterSubjects = f
	}
	e, prefix := c.stream.engine, "_nats.src."
	if c.isMirror() {
		prefix = "_nats.mirror."
	}
	config.Metadata = map[string]string{prefix + "stream": c.stream.config.Name, prefix + "acc": e.accountName}
	if e.domain != "" {
		config.Metadata[prefix+"domain"] = e.domain
	}
	return config
}

// originFound must be called with the origin's identity before its messages are copied. id is "" if
// the origin does not report it. originFound returns true if a source must start again at the
// beginning, because the origin was deleted and created again. A mirror cannot do that.
func (c *copier) originFound(id string) (startAgain bool) {
	c.originID = id
	if !c.originReplaced() || c.isMirror() {
		return false
	}
	c.startAgain()
	return true
}

// originReplaced reports whether the last copied message is from an earlier stream with the origin's
// name.
func (c *copier) originReplaced() bool {
	return c.originID != "" && c.position.originID != "" && c.originID != c.position.originID
}

// startAgain makes a source copy a new origin from its beginning.
func (c *copier) startAgain() {
	c.log("the origin of a source was created again: copying starts at its beginning")
	c.position.set("", 0)
}

// errCannotCopy returns an error for a problem that has no code of its own.
func (c *copier) errCannotCopy(text string, args ...any) *api.Error {
	return api.Errorf(500, c.errors.CannotCopyCode, text, args...)
}

// errSequencesUsed is the problem of a mirror whose origin uses sequences a second time.
func (c *copier) errSequencesUsed() *api.Error {
	return c.errCannotCopy("the origin was created again or has lost messages: the mirror cannot copy its sequences up to %d", c.copied())
}

const (
	// After a problem, a copier waits for minRetryDelay. The delay doubles while the problem lasts.
	minRetryDelay = 100 * time.Millisecond
	// A copier logs the same problem at most once in repeatInterval. A full work queue, for example,
	// refuses and accepts messages in turn.
	repeatInterval = time.Minute
)

// setProblem sets the error in the stream's information, and logs a new one. err can be nil.
func (c *copier) setProblem(err *api.Error) {
	now := c.stream.clock.Now
	isNew := err != nil && (c.problem == nil || *c.problem != *err)
	if isNew && (*err != c.logged || now-c.loggedAt >= int64(repeatInterval)) {
		c.logged, c.loggedAt = *err, now
		c.log("a "+c.errors.Kind+" cannot copy messages; trying again", "error", err)
	}
	c.problem = err
}

// retryLater returns the time of the next attempt.
func (c *copier) retryLater(maxDelay time.Duration) int64 {
	c.retryDelay = min(max(2*c.retryDelay, minRetryDelay), maxDelay)
	return c.stream.clock.In(c.retryDelay)
}

func (c *copier) log(text string, args ...any) {
	e := c.stream.engine
	e.warn(text, append(args, "stream", c.stream.config.Name, "origin", c.config.Name, "account", e.accountName)...)
}

// caughtUpLag is the lag below which a mirror starts to answer direct gets for its origin.
const caughtUpLag = 10

// directMirror returns a mirror that answers direct gets for an origin, or nil.
func (e *engine) directMirror(origin string) (found *stream) {
	e.meter.Add(len(e.mirrors[origin]))
	for _, c := range e.mirrors[origin] {
		if s := c.stream; s.config.MirrorDirect && c.caughtUp && (found == nil || s.config.Name < found.config.Name) { // always the same one
			found = s
		}
	}
	return found
}

func (s *stream) sourcesInfo() (info api.SourcesInfo) {
	for _, c := range s.sources.copiers {
		if c.isMirror() {
			info.Mirror = new(c.info())
		} else {
			info.Sources = append(info.Sources, c.info())
		}
	}
	return info
}

func (c *copier) info() service.SourceInfo {
	info := service.SourceInfo{Name: c.config.Name, Lag: c.reader.lag(), Seq: c.position.seq, Active: -1, FilterSubject: c.config.FilterSubject}
	if r, ok := c.reader.(*localReader); ok && r.origin != nil {
		c.lastContact = c.stream.clock.Now
	}
	if c.lastContact != 0 {
		info.Active = max(time.Duration(c.stream.clock.Now-c.lastContact), 1) // tools show 0 as "never"
	}
	if c.config.External != nil {
		info.External = c.config.External
	}
	if len(c.config.Transforms) > 0 {
		info.Transforms = c.config.Transforms
	}
	if c.problem != nil {
		info.Error = c.problem
	}
	return info
}
