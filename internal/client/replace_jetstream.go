package client

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	mathrand "math/rand/v2"
	"time"

	"vigil/internal/moment"
	"vigil/internal/wait"
	"vigil/internal/wire"
)

// A server that has lost the routes of its cluster answers PINGs, but cannot reach JetStream. During an election, no
// server can. To tell these apart, the client sends the same request to its own server and to another one. The connection
// to the other one becomes the second line if only that server has an answer.

const (
	// probeSID is the sid of the inbox for the answer. The sids of the registry begin at 1.
	probeSID = "0"
	// probeWait is how long a server has for its answer. The time on the link does not count.
	probeWait = time.Second
	// probeSpread is the time over which the first checks of many clients are spread.
	probeSpread = time.Second / 2
)

// errCutOff is the Err of the loss if the client leaves its server for this reason.
var errCutOff = errors.New("it cannot reach JetStream, but another server can; a route of the cluster may be down")

// jetStreamProbe is a request to JetStream that changes nothing.
type jetStreamProbe struct {
	subject  string
	payload  []byte
	isServed func(answer []byte) bool
}

// JetStreamAway reports that JetStream does not answer, or is not available. Call it after each failed attempt. It does
// not block. Status.Deaf is true from then on: until JetStreamBack, a new connection, or awayMemory without a call.
//
// Meanwhile, the client sends probe to probeSubject at another server of the cluster from time to time. It moves there if
// that server has a good answer and its own server has none. So the request must change nothing. isServed reports whether
// an answer is good, and is not called for "no responders". The caller must not change probe afterwards.
func (cl *Client) JetStreamAway(probeSubject string, probe []byte, isServed func(answer []byte) bool) {
	now := time.Now()
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if !cl.established() {
		return
	}
	cl.away.report(now)
	if cl.away.isCheckDue(now) && cl.conn.info.Cluster != "" {
		cl.probe = &jetStreamProbe{probeSubject, probe, isServed}
		signal(cl.wake)
	}
}

// JetStreamBack reports that JetStream answers again, after a call of JetStreamAway.
func (cl *Client) JetStreamBack() {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.away.end()
}

// awaySince returns since when JetStream is away, or the zero time.
func (cl *Client) awaySince() time.Time {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.away.since(time.Now())
}

// cutOffCheck is a call of findServing in progress. The supervisor owns it.
type cutOffCheck struct {
	found  chan *conn // gets the result; nil while no check runs
	cancel context.CancelFunc
}

// startCutOffCheck starts a check if JetStreamAway has asked for one.
func (r *replacement) startCutOffCheck() {
	cl := r.client
	cl.mu.Lock()
	probe := cl.probe
	cl.probe = nil
	cl.mu.Unlock()
	if probe == nil || r.cutOff.found != nil || r.isReplacing() {
		return
	}
	ctx, cancel := context.WithCancel(cl.ctx)
	found := make(chan *conn, 1)
	r.cutOff = cutOffCheck{found, cancel}
	// Owned by the replacement, which receives from found or calls stop.
	go func() { found <- cl.findServing(ctx, r.old, probe) }()
}

// stop ends the check, if one runs.
func (k *cutOffCheck) stop() {
	if k.found != nil {
		k.cancel()
		(<-k.found).dismiss()
		k.found = nil
	}
}

// isReplacing reports whether the old connection is stale, or the client has begun to leave it.
func (r *replacement) isReplacing() bool {
	return r.loss != nil || r.lines.scope == leaveScope || r.lines.isLeaving()
}

// handleCutOffCheck handles the result of a check. If next is not nil, the client begins to move there.
func (r *replacement) handleCutOffCheck(next *conn) {
	cl, now := r.client, time.Now()
	r.cutOff.cancel()
	r.cutOff.found = nil
	cl.mu.Lock()
	cl.away.checked(now)
	since := moment.First(cl.away.since(now), now)
	cl.mu.Unlock()
	if next == nil || r.isReplacing() {
		next.dismiss()
		return
	}
	r.stopSearch()
	r.second.drop() // its server may be cut off, too
	r.second.adopt(next)
	r.lines.secondChanged()
	r.lines.policy.leaveCutOff(since)
}

// findServing returns a connection to another server of the cluster, if that server reaches JetStream and the server of
// main does not. Otherwise it returns nil.
func (cl *Client) findServing(ctx context.Context, main *conn, probe *jetStreamProbe) *conn {
	if wait.For(ctx, mathrand.N(probeSpread)) != nil || cl.awaySince().IsZero() {
		return nil
	}
	other := cl.dialPeer(ctx, main)
	if other == nil {
		return nil
	}
	askOther := func() bool {
		stop := other.expectProgress(ctx, probeWait+DefaultAttemptTimeout, false) // it has no watcher
		defer stop()
		return other.isServing(ctx, probe)
	}
	// The other server must answer before and after ours fails. Otherwise an election may have begun or ended in between.
	if askOther() && !main.isServing(ctx, probe) && askOther() {
		return other
	}
	other.dismiss()
	return nil
}

// dialPeer logs in at another server of the cluster of main, chosen at random. It returns nil if none answers.
func (cl *Client) dialPeer(ctx context.Context, main *conn) *conn {
	hasSlot := doubtLogins.acquire(ctx)
	if !hasSlot {
		return nil
	}
	defer doubtLogins.release()
	cl.mu.Lock()
	servers := cl.plan.sample(main.server, maxAttempts, cl.rng)
	cl.mu.Unlock()
	for _, s := range servers {
		c := cl.dialer.dial(ctx, &attempt{server: s, progressTimeout: DefaultAttemptTimeout}).conn
		if c != nil && c.canReplace(main) {
			return c
		}
		c.dismiss()
		if ctx.Err() != nil {
			break
		}
	}
	return nil
}

// isServing sends the probe on c, and reports whether a good answer has arrived.
func (c *conn) isServing(ctx context.Context, probe *jetStreamProbe) bool {
	cl, answers := c.client, make(chan []byte, 1)
	c.probeAnswers.Store(&answers)
	inbox := cl.cfg.InboxPrefix + "." + rand.Text()
	cl.mu.Lock()
	c.enqueue(func(dst []byte) []byte {
		return wire.AppendPub(wire.AppendSub(dst, inbox, "", probeSID), probe.subject, inbox, probe.payload)
	})
	cl.mu.Unlock()
	defer func() {
		cl.mu.Lock()
		defer cl.mu.Unlock()
		c.enqueue(func(dst []byte) []byte { return wire.AppendUnsub(dst, probeSID, 0) })
	}()
	// As in WithAnswerTimeout, the first PONG shows that the server has the request, and the second one follows its answer.
	if c.roundTrip(ctx) {
		select {
		case answer := <-answers:
			return len(answer) > 0 && probe.isServed(answer)
		case <-time.After(probeWait):
			c.roundTrip(ctx)
		case <-ctx.Done():
		}
	}
	select {
	case answer := <-answers:
		return len(answer) > 0 && probe.isServed(answer)
	default:
		return false
	}
}

// roundTrip sends a PING after the queued control operations, and reports whether its PONG has arrived.
func (c *conn) roundTrip(ctx context.Context) bool {
	answered := make(chan error, 1)
	c.client.mu.Lock()
	c.enqueue(func(dst []byte) []byte { return append(dst, wire.PingLine...) })
	c.control.waiters = append(c.control.waiters, answered)
	c.client.mu.Unlock()
	select {
	case err := <-answered:
		return err == nil
	case <-c.closed:
	case <-ctx.Done():
	}
	return false
}

// handleProbeAnswer is called by the reader with a message for probeSID.
func (c *conn) handleProbeAnswer(op *wire.Op) {
	select {
	case *c.probeAnswers.Load() <- bytes.Clone(op.Payload()):
	default: // only the first answer counts
	}
}
