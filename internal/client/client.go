package client

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
	"vigil/internal/wire"
)

// Client keeps a connection to a NATS server, and replaces it when it is lost. All methods may be called concurrently.
type Client struct {
	// Fixed after construction.
	cfg            Config
	base           time.Time       // atomic fields store times as durations since base
	events         *liveness.Hub   // passes events to eventLoop and to loops over Events
	ctx            context.Context // done as soon as the client begins to close
	cancel         context.CancelFunc
	releaseContext func() bool   // stops waiting for the end of Config.Context
	done           chan struct{} // closed when all goroutines except that of eventLoop have ended

	dialer     dialer
	eventLoop  eventLoop
	halfClosed sync.WaitGroup // the connections that paused servers may still read

	counters counters // atomic, or guarded by mu

	wake      chan struct{} // has a value when the supervisor must check the lines
	silence   silenceTimer
	delivery  delivery
	replyLine atomic.Pointer[conn] // the second line while it delivers, or nil

	// mu guards the fields below. It is held only for short operations in memory, never during I/O and never while
	// waiting.
	mu           sync.Mutex
	rng          *rand.Rand
	state        connection.State
	since        time.Time     // when state was entered
	changed      chan struct{} // closed when buffer space becomes free or the state changes; nil if no goroutine waits
	plan         plan
	subs         registry
	echo         echoProbe
	out          outQueue // messages to send
	conn         *conn    // the connection in use, which may be stale; nil while disconnected
	second       *conn    // the second line, or nil
	next         *conn    // the connection that will replace conn, once it has all subscriptions; else nil
	own          ownMessages
	protection   merge.Protection
	away         awayState
	probe        *jetStreamProbe // for the next cutOffCheck, or nil
	refusals     refusals        // operations that the server has refused
	lineLimits   map[string]int  // by server ID: size of a control line that the server has refused
	writtenCalls int             // number of calls of AwaitWritten that wait
	serverLimits
	lossHistory
	closingState

	sharedBarrier sharedBarrier // has its own lock, which is never held with another one
}

// serverLimits has the limits of the server that was used last.
type serverLimits struct {
	maxPayload int64 // 0 for unlimited
	headers    bool  // messages may have headers
	maxLine    int   // the server refuses control lines of this size and more; 0 if unknown
	hasPeers   bool  // the server is in a cluster, or is a leaf node
}

// lossHistory describes the connections that were lost.
type lossHistory struct {
	lastStatus       connection.Status // the fields of a Status that Client.status does not compute
	toReplace        *wire.ConnID      // the latest connection that was suspect or lost, or nil; for CONNECT
	learned          liveness.Learned  // the detector's measurements, for the next connection to the same server
	unconfirmedTotal connection.Tally  // messages that were unconfirmed when their connection was lost, for all connections
	unconfirmedNow   connection.Tally  // the same for the last connection only; zero while connected
	interruptedBy    *connection.Loss  // of the last connection in use, or of a later second line with unconfirmed replies
	dropped          connection.Tally  // messages accepted by Publish that will not be sent
}

// closingState describes how the client was closed.
type closingState struct {
	closing        bool                   // the client is closing or closed
	reason         error                  // nil if the program called Close
	unsent         connection.UnsentError // messages that were not sent or not confirmed when closing began
	unsentReported bool                   // Close has returned unsent
}

// counters has the numbers for Stats.
type counters struct {
	inMessages, inBytes, connections, losses, serverErrors atomic.Int64

	unknown     atomic.Int64 // messages for which there is no subscription
	subsDropped atomic.Int64 // subscriptions that were removed; a change invalidates the subscription that a batch has found

	// Guarded by mu.
	outMessages, outBytes int64
	reconnects            int64
	secondLines           int64
	deaf                  time.Duration // sum of the deaf windows
}

// Connect tries the servers in the order given, and connects to the first one that answers. The client then reconnects
// after every loss, until Close. servers is a list of URLs, nats://[user[:password]@]host[:port] or tls://, separated
// by commas. ctx limits only this call.
//
// It returns a *URLError for an invalid URL, and a *ConnectError if no server answered.
func Connect(ctx context.Context, servers string, cfg Config) (*Client, error) {
	cl, err := connect(ctx, servers, cfg)
	return cl, cfg.Errors.addName(err)
}

// connect is like Connect, but its errors do not have the client's name.
func connect(ctx context.Context, servers string, cfg Config) (*Client, error) {
	list, err := parseServers(servers)
	if err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cl := newClient(list, cfg)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// Until connect returns, ctx also ends with cl.ctx, which ends if Config.Context does.
	defer context.AfterFunc(cl.ctx, func() { cancel(cl.Err()) })()
	if cfg.NoWait {
		// Owned by the Client. Ends when Close cancels cl.ctx; Close waits for it.
		go cl.connectInBackground()
		return cl, nil
	}
	c, err := cl.connectFirst(ctx)
	if ended := cl.Err(); ended != nil { // Config.Context has ended
		c.dismiss()
		err = ended
	}
	if err != nil {
		cl.startClosing(err)
		cl.finishClosing()
		eventCtx, cancel := context.WithTimeout(context.Background(), lastEvent)
		defer cancel()
		cl.eventLoop.wait(eventCtx)
		return nil, err
	}
	cl.attach(c, connection.Event{Kind: connection.EventConnected, At: c.confirmedAt, Server: c.server.String()})
	// Owned by the Client. Ends when Close cancels cl.ctx; Close waits for it.
	go cl.supervise(c)
	return cl, nil
}

// connectInBackground makes the first connection of a client with Config.NoWait, and then calls supervise.
func (cl *Client) connectInBackground() {
	ctx, cancel := cl.ctx, context.CancelFunc(func() {})
	if cl.cfg.GiveUpAfter > 0 {
		ctx, cancel = context.WithTimeout(cl.ctx, cl.cfg.GiveUpAfter)
	}
	defer cancel()
	s := cl.newSearch(ctx, nil, 0)
	// Owned by this call. Ends when s.connect has received its result.
	go s.run()
	c := s.connect(ctx)
	if c == nil {
		cl.startClosing(&connection.GaveUpError{After: cl.cfg.GiveUpAfter, Attempts: s.attempts, Last: s.lastErrs.Latest()})
		cl.finishClosing()
		return
	}
	cl.attach(c, connection.Event{Kind: connection.EventConnected, At: c.confirmedAt, Server: c.server.String()})
	cl.supervise(c)
}

func newClient(servers []server, cfg Config) *Client {
	now := time.Now()
	cl := &Client{
		cfg:          cfg,
		base:         now,
		events:       &liveness.Hub{Keep: int64(cfg.KeepUnconfirmed)},
		done:         make(chan struct{}),
		wake:         make(chan struct{}, 1),
		delivery:     delivery{mu: make(fairMutex, 1)},
		rng:          rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
		plan:         newPlan(servers, backoff{cfg.RetryBase, cfg.RetryCap}),
		since:        now,
		serverLimits: serverLimits{headers: true},
	}
	cl.silence.init()
	cl.plan.tls = cl.plan.tls || cfg.TLS != nil
	cl.plan.ignoreDiscovered = cfg.IgnoreAnnounced
	cl.ctx, cl.cancel = context.WithCancel(context.Background())
	cl.dialer = dialer{client: cl, cfg: &cl.cfg, dns: resolver{ctx: cl.ctx, isOn: cfg.resolves, results: make(map[string]*dnsResult)}}
	cl.releaseContext = func() bool { return true }
	if ctx := cfg.Context; ctx != nil {
		// AfterFunc calls startClosing in a goroutine, which ends at once. After finishClosing has called
		// releaseContext, the end of ctx has no effect.
		cl.releaseContext = context.AfterFunc(ctx, func() { cl.startClosing(contextError(ctx)) })
	}
	cl.out.extraFree = cfg.KeepUnconfirmed / chunkSize // one PONG may confirm all chunks that were kept
	if cfg.RoutedProbe > 0 {
		cl.echo.subscribe(&cl.subs, cfg.InboxPrefix)
	}
	cl.eventLoop.start(cl.events, liveness.NewLog(cfg.Logger, cfg.Errors.Client, cfg.Name), cfg.OnEvent)
	return cl
}

// Close closes the connection, waits until all goroutines have ended, and emits EventClosed as the last event. If
// messages that Publish accepted were not sent or not confirmed, it returns an *UnsentError. To avoid that, call Flush
// first. The first Close returns that error even if Config.Context or GiveUpAfter has closed the client before. Later
// calls wait until the client is closed, and return nil.
//
// Close waits until OnEvent has returned from the last event, but for a second at most: OnEvent may need a lock that
// the caller of Close holds. OnEvent may call Close, which then does not wait for it. A subscription's handler must not
// call Close.
func (cl *Client) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), lastEvent)
	defer cancel()
	return cl.CloseWithin(ctx)
}

// lastEvent is the longest time for which Close waits for OnEvent.
const lastEvent = time.Second

// CloseWithin is like Close, but waits for OnEvent until ctx is done.
func (cl *Client) CloseWithin(ctx context.Context) error {
	cl.startClosing(nil)
	<-cl.done
	cl.eventLoop.wait(ctx)
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.unsentReported || cl.unsent == (connection.UnsentError{}) {
		return nil
	}
	cl.unsentReported = true
	unsent := cl.unsent
	unsent.Client = cl.cfg.Errors.Client
	return &unsent
}

// Finished returns the number of published messages that are finished: confirmed, or lost and reported. Offer numbers
// the messages. Those with a higher number than Finished must still be sent or confirmed, and CloseWithin counts them
// in its *UnsentError. There is one exception: a message that was dropped from the middle of the queue is counted at
// once. The result may then reach the number of an earlier message that is not finished yet.
func (cl *Client) Finished() int64 {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	unfinished := cl.unfinished()
	return cl.counters.outMessages - unfinished.Queued.Messages - unfinished.Unconfirmed.Messages
}

// unfinished returns the messages that are not sent or not confirmed. While the client is closing, the result stays as
// it was when closing began. mu is held.
func (cl *Client) unfinished() connection.UnsentError {
	if cl.closing {
		return cl.unsent
	}
	unsent := connection.UnsentError{Queued: cl.out.tally}
	if cl.conn != nil && cl.conn.stale.Load() == nil { // if it is stale, EventLost has reported its messages
		unsent.Unconfirmed = cl.conn.tracker.unconfirmed()
	}
	return unsent
}

// startClosing begins to close the client. why is the reason, nil for Close.
func (cl *Client) startClosing(why error) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.closing {
		return
	}
	cl.unsent = cl.unfinished()
	cl.closing, cl.reason = true, why
	cl.cancel()
}

// closedError returns ErrClosed, which wraps the reason if the client was not closed by Close. mu is held.
func (cl *Client) closedError() error {
	if cl.reason == nil {
		return cl.cfg.Errors.Closed
	}
	return fmt.Errorf("%w: %w", cl.cfg.Errors.Closed, cl.reason)
}

// Err returns nil while the client is open, and then ErrClosed, which wraps the reason if the client was not closed by
// Close.
func (cl *Client) Err() error {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if !cl.closing {
		return nil
	}
	return cl.closedError()
}

// finishClosing finishes closing the client, and emits EventClosed. startClosing must have been called, and the
// connections' goroutines must have ended.
func (cl *Client) finishClosing() {
	cl.releaseContext()
	cl.dialer.dns.wait()
	cl.halfClosed.Wait()
	cl.mu.Lock()
	cl.setState(connection.StateClosed, time.Now())
	cl.protection = merge.Protection{}
	cl.silence.timer.Stop()
	unsent, why := cl.unsent.Queued.Plus(cl.unsent.Unconfirmed), cl.reason
	for _, p := range cl.out.removePings() { // a Flush that waits for the next connection, after lame duck mode
		answerFlush(p.done, cl.closedError())
	}
	cl.mu.Unlock()
	if why != nil {
		cl.cfg.OnEnd(fmt.Errorf("%w: %w", cl.cfg.Errors.Closed, why))
	}
	cl.events.Emit(connection.Event{Kind: connection.EventClosed, At: time.Now(), Unconfirmed: unsent, Err: why})
	close(cl.done)
}

// Done returns a channel that is closed when the client has been closed.
func (cl *Client) Done() <-chan struct{} { return cl.done }

// Events returns the events from this call on, until EventClosed or until ctx is done. The result is for one loop; call
// Events again for another one. A slow loop misses the oldest events, which Event.Missed counts.
func (cl *Client) Events(ctx context.Context) iter.Seq[connection.Event] { return cl.events.Seq(ctx) }

// Emit emits an event of the package that uses the client, such as EventSlowConsumer.
func (cl *Client) Emit(e connection.Event) { cl.events.Emit(e) }

// EmitOpen emits an event unless the client is closing, and reports whether it did. An event that is emitted during
// closing might not be delivered.
func (cl *Client) EmitOpen(e connection.Event) bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if !cl.closing {
		cl.events.Emit(e)
	}
	return !cl.closing
}

// Status returns the state of the connection. It never waits for the connection.
func (cl *Client) Status() connection.Status {
	s, c := cl.status()
	if c != nil {
		s.TCP = c.TCP() // its Known is false if c was closed meanwhile
	}
	return s
}

// status returns the Status without its field TCP, and the connection in use, which may be nil.
func (cl *Client) status() (s connection.Status, c *conn) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	s = cl.lastStatus
	s.State, s.Since, s.Queued = cl.state, cl.since, cl.out.tally
	s.Protection, s.ProtectionErr = cl.protection.State, cl.protection.Err
	if cl.established() {
		s.JetStreamAway = cl.away.since(time.Now())
	}
	if c = cl.conn; c != nil {
		s.LastHeard = c.LastHeard()
		s.RTT = c.tracker.pongs.RTT
		if oldest := c.tracker.oldestPingAt(); !oldest.IsZero() {
			s.PongAge = time.Since(oldest)
		}
		s.Unconfirmed = c.tracker.unconfirmed()
	}
	return s, c
}

// HasPeers reports whether the server that was used last is in a cluster, or is a leaf node. "No responders" may then
// mean that another server is down.
func (cl *Client) HasPeers() bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.hasPeers
}

// Stats returns the counts since Connect.
func (cl *Client) Stats() connection.Stats {
	n := &cl.counters
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return connection.Stats{
		InMessages: n.inMessages.Load(), InBytes: n.inBytes.Load(),
		OutMessages: n.outMessages, OutBytes: n.outBytes,
		Connections: n.connections.Load(), Losses: n.losses.Load(),
		Reconnects: n.reconnects, SecondLines: n.secondLines, Deaf: n.deaf,
		Unconfirmed: cl.unconfirmedTotal, Dropped: cl.dropped, ServerErrors: n.serverErrors.Load(), Unknown: n.unknown.Load(),
	}
}

// Report returns the status and the statistics of the client. Like Status, it never waits for the connection.
func (cl *Client) Report() connection.Report {
	r := connection.Report{Client: cl.cfg.Errors.Client, Name: cl.cfg.Name, Stats: cl.Stats()}
	r.Status = cl.Status()
	return cl.events.Complete(r, time.Now())
}

// setState sets the state, and wakes the goroutines that wait for a change. mu is held.
func (cl *Client) setState(s connection.State, now time.Time) {
	if cl.state != s {
		cl.state, cl.since = s, now
	}
	cl.broadcast()
}

// broadcast wakes the goroutines that wait for buffer space or for a state. mu is held.
func (cl *Client) broadcast() {
	if cl.changed != nil {
		close(cl.changed)
		cl.changed = nil
	}
}

// nextChange returns a channel that is closed at the next change. mu is held.
func (cl *Client) nextChange() <-chan struct{} {
	if cl.changed == nil {
		cl.changed = make(chan struct{})
	}
	return cl.changed
}

// await waits until isDone returns true, or the client is closing. It calls isDone with mu held, after each change.
func (cl *Client) await(ctx context.Context, isDone func() bool) error {
	for {
		cl.mu.Lock()
		if cl.closing || isDone() {
			cl.mu.Unlock()
			return nil
		}
		changed := cl.nextChange()
		cl.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// established reports whether messages are sent on a connection now. mu is held.
func (cl *Client) established() bool {
	return cl.state == connection.StateConnected || cl.state == connection.StateSuspect
}

// whyEnded returns the cause and the error of an attempt whose context has ended.
func (cl *Client) whyEnded(ctx context.Context) (connection.Cause, error) {
	if cl.ctx.Err() != nil {
		return connection.CauseUser, connection.ErrClosed
	}
	if context.Cause(ctx) == errOverdue {
		return connection.CauseTimeout, errOverdue
	}
	return connection.CauseTimeout, contextError(ctx)
}

// Connected reports whether there is a connection, even if it is suspect.
func (cl *Client) Connected() bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.established() && !cl.closing
}

// signal puts a value into a channel with a buffer of one, unless there is one already.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
