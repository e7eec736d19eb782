package client

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"vigil/connection"
	"vigil/internal/wire"
)

// A control line is an operation without its payload, such as "PUB orders.new 5". A server closes the connection if a
// control line is longer than its max_control_line, 4,096 bytes by default.
//
// INFO does not contain this limit, so the client learns it from the error. The server has accepted all lines before
// the last PING that it has answered. So the line that it refused came after that PING and before the next one. The
// client takes the longest of these lines. From then on, it sends this server no line of that length or more.

// controlLine is the longest control line of several operations.
type controlLine struct {
	size    int    // of its arguments: servers do not count the name, such as "PUB "
	subject string // if the operation publishes a message, else empty
}

// messageLine is the longest control line of the messages in a chunk.
type messageLine struct {
	size   int // as controlLine.size
	offset int // offset of its message in the chunk
}

// lengthOfPub returns the size of the line that publishes a message, given the sizes of its parts.
func lengthOfPub(subject, reply, header, payload int) int {
	n := subject + len(" ") + countDigits(header+payload)
	if reply > 0 {
		n += reply + len(" ")
	}
	if header > 0 {
		n += countDigits(header) + len(" ")
	}
	return n
}

// lengthOf returns the size of a message's control line.
func lengthOf(op *wire.Op) int {
	return lengthOfPub(len(op.Subject), len(op.Reply), op.HeaderLen, len(op.Payload()))
}

// countDigits returns the number of decimal digits of n.
func countDigits(n int) int {
	d := 1
	for ; n >= 10; n /= 10 {
		d++
	}
	return d
}

// addControl records operations that are not messages. waiters has a channel for each PING among them.
func (t *pongTracker) addControl(now time.Time, ops []byte, waiters []chan<- error) {
	for op := range bytes.Lines(ops) {
		if string(op) == wire.PingLine {
			t.addPing(now, waiters[0])
			waiters = waiters[1:]
			continue
		}
		name, arguments, _ := bytes.Cut(bytes.TrimSuffix(op, []byte("\r\n")), []byte(" "))
		if string(name) == "SUB" {
			t.subs = append(t.subs, string(arguments[bytes.LastIndexByte(arguments, ' ')+1:]))
		}
		t.recordLine(len(arguments), nil)
	}
}

// recordMessageLine records the longest control line of the messages in a chunk.
func (t *pongTracker) recordMessageLine(c *chunk, m messageLine) {
	t.recordLine(m.size, c.buf[m.offset:])
}

// recordLine records a control line if it is longer than all others since the last PING, and longer than all that the
// server has accepted. op is the message, or nil for other operations. Its subject is copied only if the line is
// recorded.
func (t *pongTracker) recordLine(size int, op []byte) {
	if size <= max(t.acceptedSize, t.longestLine.size) {
		return
	}
	_, arguments, _ := bytes.Cut(op, []byte(" "))
	subject, _, _ := bytes.Cut(arguments, []byte(" "))
	t.longestLine = controlLine{size, string(subject)}
}

// refusedLine returns the line that the server has reported as too long: the longest one between the last answered PING
// and the next one.
func (t *pongTracker) refusedLine() controlLine {
	if len(t.waiting) > 0 {
		return t.waiting[0].longestLine
	}
	return t.longestLine
}

// lineLimitText is the -ERR for a control line that is too long.
const lineLimitText = "maximum control line exceeded"

// isLineLimit reports whether an -ERR means that a control line was too long.
func isLineLimit(text string) bool { return strings.HasPrefix(strings.ToLower(text), lineLimitText) }

// recordLineLimit records the size of the control line that the server has refused. If it was the line of a message,
// recordLineLimit returns the error for that message.
func (cl *Client) recordLineLimit(c *conn) *connection.PermissionError {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	refused := c.tracker.refusedLine()
	if refused.size == 0 {
		return nil
	}
	if len(cl.lineLimits) >= maxServers {
		cl.lineLimits = nil
	}
	if cl.lineLimits == nil {
		cl.lineLimits = make(map[string]int)
	}
	cl.lineLimits[c.info.ServerID] = refused.size
	if cl.conn == c {
		cl.maxLine = refused.size
	}
	if refused.subject == "" {
		return nil
	}
	return lineError(refused.subject)
}

// lineError returns the error for a message whose control line is too long. It copies the subject: otherwise the
// messages of every publisher would escape to the heap.
func lineError(subject string) *connection.PermissionError {
	return &connection.PermissionError{Subject: strings.Clone(subject), Err: &connection.ServerError{Text: lineLimitText}}
}

// isTooLong reports whether the server in use is known to refuse lines of this size. Without a connection it returns
// false, since the next server may have another limit. mu is held.
func (cl *Client) isTooLong(size int) bool {
	return cl.maxLine > 0 && size >= cl.maxLine && cl.established()
}

// dropLongLines drops the queued messages whose lines the server in use refuses, and returns the errors for them. mu is
// held.
func (cl *Client) dropLongLines(now time.Time) (all []*connection.PermissionError) {
	if cl.maxLine == 0 {
		return nil
	}
	dropped := cl.out.dropMessages(func(op *wire.Op) bool {
		if lengthOf(op) < cl.maxLine {
			return false
		}
		all = append(all, lineError(string(op.Subject)))
		cl.refusals.add(all[len(all)-1])
		return true
	})
	if len(all) > 0 {
		cl.emitDropped(dropped, now, all[0])
	}
	return all
}

// subsWithLongLines returns the subscriptions whose lines are too long for the server in use, which does not get them.
// mu is held.
func (cl *Client) subsWithLongLines() (all []refusedSub) {
	if cl.maxLine == 0 {
		return nil
	}
	for _, s := range cl.subs.bySID {
		if s.length() >= cl.maxLine && !s.unsubSent {
			e := subLineError(s.subject, s.queue)
			cl.refusals.add(e)
			all = append(all, refusedSub{s, e})
		}
	}
	return all
}

// subLineError returns the error for a subscription whose control line is too long.
func subLineError(subject, queue string) *connection.PermissionError {
	e := lineError(subject)
	e.Queue, e.Subscription = queue, true
	return e
}

// connectLineError is the error if the server refuses CONNECT. Its value is the size of the line.
type connectLineError int

func (e connectLineError) Error() string {
	return fmt.Sprintf("the CONNECT line has %d bytes; use a shorter Config.Name or shorter credentials, or raise the server's max_control_line", int(e))
}

// Remark returns the text that Loss.Error appends to the cause.
func (e connectLineError) Remark() string { return e.Error() }

// wasConnectRefused reports whether CONNECT is the line that the server has refused.
func (c *conn) wasConnectRefused() bool {
	c.client.mu.Lock()
	defer c.client.mu.Unlock()
	return c.connectLine > 0 && c.tracker.refusedLine().size == c.connectLine
}
