package jetstream

//vigil:pure

import (
	"bytes"
	"crypto/rand"
	"math"
	"strconv"
	"strings"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/consumer"
	"vigil/broker/jetstream/internal/tasks"
	"vigil/internal/subject"
	"vigil/internal/wire"
)

// sharedState has what the engines of all accounts share.
type sharedState struct {
	disk, memory *store.Store // disk is nil if there are only streams in memory
	// usage is the space that all streams use, usageLimit the space that they may use.
	usage, usageLimit byteUsage
	// takeSpace reserves disk space for a message of size bytes. It returns false if the disk is
	// full. nil means no limit.
	takeSpace func(size int) bool
	engines   []*engine
	// maxPayload returns the broker's max_payload, in bytes.
	maxPayload func() int
	// logWarning logs a warning. It can be nil.
	logWarning func(text string, args ...any)
	// undecodable reports a stream whose stored configuration cannot be decoded.
	undecodable func(storedName string, err error)
	// changedStreams has the streams that may have stored or removed messages since updateAllUsage has measured them.
	// expiringStreams has the streams whose index can shrink with time. measuredAt is the last time at which
	// updateAllUsage has measured these.
	changedStreams, expiringStreams streamSet
	measuredAt                      int64
	// batchStreams has at least the streams with unfinished batches.
	batchStreams map[*stream]bool
	// lastWarned is the time of the last log line from warnOfLimit, on the monotonic clock.
	lastWarned int64
}

// engine serves the streams of one account. It has no connection and no clock of its own: the
// session calls it with messages from the broker and the current time. The engine stages its
// changes in the stores, and appends its output to out. The output may only be sent after the
// changes are committed.
type engine struct {
	*sharedState
	*environment
	account Account
	// limits are Config.Limits, with the account's MaxAckPending if that is lower.
	limits api.Limits
	// accountUsage is the space that the account's streams use.
	accountUsage byteUsage
	// reserved is the sum of stream.reserved for the account's streams.
	reserved     byteUsage
	quotedDomain string // as a JSON string
	// findSubscriber returns the ID of the client that subscribes to a subject, or 0. Set needsAck
	// if that client will get a message that it must ack. See Subscriber of [service.Account].
	findSubscriber func(subject []byte, needsAck bool) uint64
	// findListener is like findSubscriber. Push consumers use it for their deliver subject. It
	// counts only subscriptions without wildcards, and only those in the given queue group. See
	// Listener of [service.Account].
	findListener func(subject []byte, queue string, needsAck bool) uint64
	serverName   string // the broker's name, see the method cluster

	longAnswers []longAnswer // output that is not in out
	streams     map[string]*stream
	streamBySID map[string]streamSubscription // by subscription ID
	listeners   map[string]func(*wire.Op)     // by subscription ID, see listen
	lastSID     int
	// subjects has the subjects to which streams are subscribed.
	subjects subject.Tree[string] // with the names of the streams
	// recent is the last subscription that streamOfSID has found. It must be reset when streamBySID changes.
	recent streamSubscription
	// localReaders has the readers of mirrors and sources by the name of their origin, which need not
	// exist.
	localReaders map[string]map[*localReader]bool
	copyBuffer   []byte // for reuse, see copier.convert
	// mirrors has the copiers of mirrors by the name of their origin, which can be in another account or domain.
	mirrors map[string][]*copier
	// lagWork is the work that localReader.lag has done at the time lagAt.
	lagWork int
	lagAt   int64
	// subjectChanges is incremented whenever the subjects of a stream may have changed. A push
	// consumer then calls streamsOf again, see pushState.streams.
	subjectChanges uint64
	stale          staleClients
	// transfers has the backups and restores that are in progress.
	transfers map[*transfer]struct{}
	// After the store on disk has failed, the streams on disk are in the map suspended until the
	// store is open again. Their publishers get suspendErr. See suspend.
	suspended       map[string]*stream
	suspendErr      *api.Error
	unreadable      map[string]*stream // stopped until the broker is restarted, see unreadable.go
	scratch         []byte             // buffer for the ack of a publisher, for reuse
	consumerBuffers consumer.Buffers
	// requests and errors count the requests to the API, and those that failed.
	requests, errors uint64
	// flushed is set after stop, when the broker has read all output.
	flushed bool
}

// newEngine returns an engine without streams.
func (s *sharedState) newEngine(account Account, domain string, subscriber func([]byte, bool) uint64, now int64) *engine {
	env := &environment{accountName: account.Name, domain: domain, meter: s.memory.Meter(), clock: clock.Clock{Now: now},
		warn: s.logWarning, randomName: func() string { return rand.Text()[:12] }}
	if env.warn == nil {
		env.warn = func(string, ...any) {}
	}
	e := &engine{sharedState: s, account: account, quotedDomain: api.Quote(domain), findSubscriber: subscriber, environment: env,
		streams: make(map[string]*stream), streamBySID: make(map[string]streamSubscription),
		listeners: make(map[string]func(*wire.Op)), localReaders: make(map[string]map[*localReader]bool), transfers: make(map[*transfer]struct{}),
		mirrors: make(map[string][]*copier), unreadable: make(map[string]*stream)}
	e.findListener = func(subject []byte, _ string, needsAck bool) uint64 { return subscriber(subject, needsAck) }
	e.scheduler = tasks.NewScheduler(&e.clock, e.meter, &e.out, e.hasStream)
	e.out.Dropped = e.dropWarner()
	e.stale.unhandled = make(map[*stream][]map[uint64]bool)
	e.stale.timer = tasks.Timer{At: math.MaxInt64, Run: e.runStaleClients}
	e.scheduler.Add(&e.stale.timer)
	s.engines = append(s.engines, e)
	return e
}

// setTime sets the time for the next calls.
func (e *engine) setTime(t time.Time) {
	e.clock.Now = clock.Monotonic(t)
	e.setClockOffset(t.UnixNano() - e.clock.Now)
}

// setClockOffset sets the difference between the wall clock and the monotonic clock. If it changes
// by more than a second, the wall clock was set. Then the engine checks at once which messages and
// schedules are due.
func (e *engine) setClockOffset(offset int64) {
	jumped := time.Duration(offset-e.clock.Offset).Abs() > time.Second
	e.clock.Offset = offset
	if !jumped {
		return
	}
	for _, s := range e.streams {
		e.scheduler.Set(&s.expiry, e.clock.Now)
	}
}

// storedName returns the name of a stream in the store: <account>/<stream>. Stream names contain no
// slash.
func (a *Account) storedName(stream string) string { return a.Name + "/" + stream }

// splitStoredName is the reverse of storedName.
func splitStoredName(storedName string) (account, stream string) {
	i := strings.LastIndexByte(storedName, '/')
	return storedName[:max(i, 0)], storedName[i+1:]
}

// stop ends all pull requests, because the broker stops. It also sends a PING. The broker's PONG
// shows that the broker has read all output before it.
func (e *engine) stop() {
	e.scheduler.Stop()
	for _, s := range e.streams {
		for _, c := range s.consumers.byName {
			c.EndRequests("409 Server Shutdown")
		}
	}
	e.out.Data = append(e.out.Data, wire.PingLine...)
}

// The IDs of the subscriptions that do not belong to a stream.
const (
	sidAPI    = "api"
	sidDomain = "domain" // for the API under the domain's name
	// These two are prefixes, see subscribeAcks.
	sidAck         = "ack"
	sidFlowControl = "fc"
)

// listen subscribes to a subject, and calls handle for each message until stop is called. The
// message is valid only during the call.
func (e *engine) listen(subject string, handle func(*wire.Op)) (stop func()) {
	e.lastSID++
	sid := strconv.Itoa(e.lastSID)
	e.listeners[sid] = handle
	e.out.Data = wire.AppendSub(e.out.Data, subject, "", sid)
	return func() {
		delete(e.listeners, sid)
		e.out.Data = wire.AppendUnsub(e.out.Data, sid, 0)
	}
}

// subscribeAPI subscribes to the subjects for API requests.
func (e *engine) subscribeAPI() {
	e.out.Data = wire.AppendSub(e.out.Data, api.Prefix+">", "", sidAPI)
	if e.domain != "" {
		e.out.Data = wire.AppendSub(e.out.Data, e.domainPrefix()+">", "", sidDomain)
	}
}

// handleOp handles a protocol operation from the broker: a message, or PING or PONG.
func (e *engine) handleOp(op *wire.Op) {
	switch op.Kind {
	case wire.Ping:
		e.out.Data = append(e.out.Data, wire.PongLine...)
		return
	case wire.Msg, wire.HMsg:
	default:
		if e.scheduler.IsStopped() && op.Kind == wire.Pong { // the answer to the PING of stop
			e.scheduler.FinishOperations()
			e.flushed = true
		}
		return
	}
	switch sid := op.SID; {
	case string(sid) == sidAPI, string(sid) == sidDomain:
		e.handleRequest(op)
	case bytes.HasPrefix(sid, []byte(sidAck)):
		e.handleAck(op)
	case bytes.HasPrefix(sid, []byte(sidFlowControl)):
		e.handleFlowControl(op)
	default:
		if s := e.streamOfSID(op.SID); s != nil {
			e.publish(s, op)
		} else if handle := e.listeners[string(op.SID)]; handle != nil {
			handle(op)
		} else {
			e.refuseLateMessage(op)
		}
	}
	e.scheduler.Relieve()
}

type streamSubscription struct {
	sid    string
	stream *stream
}

// streamOfSID returns the stream that has a subscription, or nil. Most messages have the ID of the previous one.
func (e *engine) streamOfSID(sid []byte) *stream {
	if e.recent.sid == string(sid) {
		return e.recent.stream
	}
	sub := e.streamBySID[string(sid)]
	if sub.stream != nil {
		e.recent = sub
	}
	return sub.stream
}

// refuseLateMessage answers a message that the broker had routed before its stream was deleted, or lost the subject.
// Without an answer, the publisher would wait for its timeout.
func (e *engine) refuseLateMessage(op *wire.Op) {
	_, name, forStream := strings.Cut(string(op.SID), ":")
	if s := e.streams[name]; forStream && (s == nil || !s.config.NoAck) {
		e.noResponders(op.Reply)
	}
}

// hasStream reports whether a served, unreadable or suspended stream has the name.
func (e *engine) hasStream(name string) bool {
	return e.subjectOwner(name) != nil || e.suspended[name] != nil
}

// runTimers runs the timers that are due, and returns the time of the next one.
func (e *engine) runTimers() (next int64) {
	next = e.scheduler.RunTimers()
	e.consumerBuffers.Release()
	return next
}
