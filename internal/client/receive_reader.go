package client

import (
	"bytes"
	"strings"
	"time"

	"vigil/connection"
	"vigil/internal/wire"
)

// reading has the fields of a connection that its reader uses.
type reading struct {
	in          readBuffer
	errorEvents int       // number of -ERR, for maxErrorEvents
	lastErr     string    // text of the last -ERR after which the server closes the connection
	subLimitAt  time.Time // when a subscription was last refused because the account has its maximum number
}

// read is the reader's goroutine. It reads and handles operations until the connection is closed.
func (c *conn) read() {
	b := batch{client: c.client}
	for {
		if err := c.handleAll(&b); err != nil {
			c.close(&connection.Loss{Cause: connection.CauseProtocol, Err: err})
			return
		}
		c.Busy.Store(false)
		n, err := c.stream.Read(c.in.freeSpace())
		if n > 0 {
			c.in.add(n)
			c.Busy.Store(true)
			c.client.counters.inBytes.Add(int64(n))
			continue
		}
		if err != nil {
			if c.lastErr == "" && time.Since(c.subLimitAt) < time.Second {
				// The limit may be the reason: perhaps the account may have no subscriptions at all.
				c.lastErr = subLimitText
			}
			if c.lastErr != "" {
				c.close(c.serverErrorLoss(c.lastErr, err))
			}
			c.fail(err)
			return
		}
	}
}

// handleAll handles all complete operations in the read buffer, and calls AfterRead after the messages.
func (c *conn) handleAll(b *batch) error {
	op := &c.in.op
	defer b.close()
	for {
		ok, err := c.in.next(op)
		if !ok {
			return err
		}
		switch op.Kind {
		case wire.Msg, wire.HMsg:
			if string(op.SID) == probeSID && c.probeAnswers.Load() != nil {
				c.handleProbeAnswer(op)
				continue
			}
			if c.noSubs.Load() { // from a faulty server: it must not get between the messages of the connection in use
				c.client.counters.unknown.Add(1)
				continue
			}
			b.handle(c, op)
		case wire.Ping:
			c.queuePong()
			c.handleUnheard(op.Arg, time.Now())
		case wire.Pong:
			b.close() // first deliver the messages before the PONG: a Flush returns now
			c.handlePong()
		case wire.Info:
			if err := c.handleInfo(op.Arg); err != nil {
				return err
			}
		case wire.Err:
			b.close()
			c.handleServerError(string(bytes.Trim(op.Arg, "' ")))
		}
	}
}

// queuePong makes the writer send a PONG.
func (c *conn) queuePong() {
	cl := c.client
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if c.control.pongs < maxOwedPongs {
		c.control.pongs++
	}
	c.wakeWriter()
}

// handlePong handles a PONG, which answers the oldest PING.
func (c *conn) handlePong() {
	cl := c.client
	cl.mu.Lock()
	ping := c.tracker.handlePong(c.LastHeard(), c.Received.Load())
	cl.out.limit = int(c.tracker.bytesPerPing(chunkSize))
	cl.recycle(c.unconfirmed.removeConfirmed(c.tracker.confirmed, c.current))
	cl.requestPong()
	var loss *connection.Loss
	if ping.echo > 0 {
		loss = cl.echo.handlePong(ping.echo)
	}
	allConfirmed := c.leaving != nil && c.control.ping.IsZero() && len(c.tracker.waiting) == 0
	if allConfirmed && loss == nil {
		loss = c.leaving
	}
	refused, number, isSecond := cl.takeRefusedSubs(c, ping.subs), cl.connNumber(c), cl.second == c
	if isSecond {
		cl.broadcast() // for awaitReplies
	}
	if c.wakeOnPong {
		if isSecond {
			cl.delivery.hasAnswer.Store(true)
		}
		signal(cl.wake)
	}
	cl.mu.Unlock()
	isHandled := false // refusals on the second line do not concern the program
	if isSecond && len(ping.subs) > 0 {
		isHandled = cl.handleSecondPong(c, ping.subs, refused)
	}
	if !isHandled {
		callRefused(refused, number)
	}
	answerFlush(ping.done, nil)
	if loss != nil {
		c.close(loss)
	}
}

// handleInfo handles an INFO after the first one. Such an INFO may announce other servers, a new max_payload, or the
// start of lame duck mode, after which the supervisor moves to another server.
func (c *conn) handleInfo(arg []byte) error {
	info, err := wire.ParseInfo(arg)
	if err != nil {
		return err
	}
	cl := c.client
	cl.mu.Lock()
	c.handleReplacedSilence(info.ReplacedSilence, time.Now())
	if cl.conn != c { // putIntoUse reads c.info later
		c.info = mergeInfo(c.info, info)
	}
	if !cl.isCurrentOrNext(c) {
		cl.mu.Unlock()
		if info.LameDuck { // the supervisor closes it, unless it is too late for another server
			c.inLameDuck.Store(true)
			signal(cl.wake)
		}
		return nil
	}
	cl.applyInfo(c, info)
	if cl.conn == c {
		cl.dropUnsupported(time.Now())
	}
	first := info.LameDuck && !c.inLameDuck.Load()
	cl.mu.Unlock()
	if first {
		c.inLameDuck.Store(true)
		signal(cl.wake)
		cl.events.Emit(connection.Event{Kind: connection.EventLameDuck, At: time.Now(), Server: c.server.String()})
	}
	return nil
}

// isCurrentOrNext reports whether c is in use, or has the subscriptions and will be used next. It is false for a
// second line. mu is held.
func (cl *Client) isCurrentOrNext(c *conn) bool { return cl.conn == c || cl.next == c }

// mergeInfo returns the server's first INFO with the changes in a later one.
func mergeInfo(first, now *wire.InfoLine) *wire.InfoLine {
	info := *first
	info.Headers, info.LameDuck = now.Headers, now.LameDuck
	if now.MaxPayload != 0 {
		info.MaxPayload = now.MaxPayload
	}
	if len(now.ConnectURLs) > 0 {
		info.ConnectURLs = now.ConnectURLs
	}
	return &info
}

// applyInfo applies an INFO that arrived on c: the limits, and the addresses of other servers. mu is held.
func (cl *Client) applyInfo(c *conn, info *wire.InfoLine) {
	if info.MaxPayload != 0 {
		cl.maxPayload = max(info.MaxPayload, 0)
	}
	cl.headers = info.Headers
	cl.plan.discover(info.ConnectURLs, c.server, cl.rng)
}

// handleServerError handles an -ERR. After most of them the server closes the connection. The text is then the cause of
// the loss.
func (c *conn) handleServerError(text string) {
	cl := c.client
	cl.mu.Lock()
	isSecond, isUnused := cl.second == c, !cl.isCurrentOrNext(c)
	cl.mu.Unlock()
	refusal := parsePermission(text)
	switch {
	case isSecond && refusal != nil && refusal.Subscription:
		isHandled := cl.handleSecondRefusal(c, refusal)
		if isHandled {
			return
		}
	case isSecond && refusal != nil: // a reply: the program gets the error
	case isUnused:
		if isSecond && isLineLimit(text) {
			cl.recordLineLimit(c)
		}
		c.lastErr = text
		return
	}
	cl.counters.serverErrors.Add(1)
	if endsConnection(text) {
		c.lastErr = text
	} else if isSubLimit(text) {
		c.subLimitAt = time.Now()
	}
	e := connection.Event{Kind: connection.EventServerError, At: time.Now(), Server: c.server.String(), Err: &connection.ServerError{Text: text}}
	refused := cl.handleRefusal(c, text)
	if refused != nil {
		e.Subject = refused.Subject
		if refused.Subscription {
			cl.mu.Lock()
			if cl.conn != c { // reported with EventConnected or EventResumed
				c.notAllowed = append(c.notAllowed, refused)
			}
			cl.mu.Unlock()
		}
	}
	c.errorEvents++
	if c.errorEvents <= maxErrorEvents {
		cl.events.Emit(e)
	}
}

// endsConnection reports whether the server closes the connection after this -ERR. Errors about a single operation do
// not end the connection.
func endsConnection(text string) bool {
	text = strings.ToLower(text)
	return !strings.HasPrefix(text, "permissions violation") &&
		!isSubLimit(text) &&
		!strings.HasPrefix(text, "invalid subject") &&
		!strings.HasPrefix(text, "invalid publish subject")
}
