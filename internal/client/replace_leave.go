package client

import (
	"fmt"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/humantime"
)

// The client leaves a server that still answers if that is in lame duck mode, or if it lacks messages. It misses
// nothing on the way:
//
//	main line    ──messages────────────── PING ── PONG ─────────────── UNSUB, PING ── PONG
//	                              │ overlap │       │ in step     │                    │
//	second line  ── SUB, PING ── PONG (holds) ─────PING ──────── PONG ─────────────────┴─ (delivers)
//
// A message for a queue group goes to only one member, so both lines deliver it at once. Such a message can get lost:
// nats-server may drop it if it arrives from another server for a member that has just left.

// moveSpread is the time over which the clients of a server in lame duck mode leave it. The server informs all of
// them at once. nats-server then serves them for another 10 s by default.
const moveSpread = time.Second / 2

// maxLeaving limits the wait for the last PONG, since published messages are queued meanwhile.
const maxLeaving = 20 * time.Second

// leave sends an UNSUB for each subscription on c, and then a PING. The reader closes c with loss when the PONG arrives.
// The server sends all messages for the client before that PONG, which also confirms all published messages.
//
// leave does nothing and returns false if there is a subscription after lastSID: the second line does not have it yet.
func (cl *Client) leave(c *conn, loss *connection.Loss, lastSID int64) bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.subs.lastSID > lastSID {
		return false
	}
	c.leaving, c.leftAt = loss, time.Now()
	c.enqueue(cl.subs.appendUnsubs)
	c.requestPing()
	return true
}

// delayPublishing delays the first messages on c, after a member of a queue group with NoEcho has left another server. The PONG for
// the UNSUB speaks only for that server. The new one would still send it the client's own messages, and they would come
// back, or get lost. mu is held.
func (c *conn) delayPublishing() {
	c.isDelayed = true
	time.AfterFunc(liveness.SubscriptionSpread, func() {
		c.client.mu.Lock()
		defer c.client.mu.Unlock()
		c.isDelayed = false
		c.wakeWriter()
	})
}

// hasLeft reports whether c has ended with the PONG after its UNSUBs. mu is held, or the goroutines of c have ended.
func (c *conn) hasLeft(loss *connection.Loss) bool { return c.leaving != nil && c.leaving == loss }

// leaveTimeout ends the wait for the last PONG if nothing arrives.
type leaveTimeout struct {
	began, checkedAt time.Time
	exchanged        int64 // the result of exchangeCount at checkedAt
}

// check returns a loss if exchanged has not grown for the time timeout. isBusy is true while the reader handles data.
func (t *leaveTimeout) check(exchanged int64, isBusy bool, timeout time.Duration, now time.Time) *connection.Loss {
	if now.Sub(t.checkedAt) < timeout {
		return nil
	}
	isStuck := exchanged == t.exchanged && !isBusy
	t.checkedAt, t.exchanged = now, exchanged
	if waited := now.Sub(t.began); isStuck || waited >= maxLeaving {
		return &connection.Loss{Cause: connection.CauseTimeout, Err: fmt.Errorf("the client is leaving the server, which did not confirm UNSUB: no PONG for %s", humantime.Text(waited))}
	}
	return nil
}

// exchangeCount returns a number that grows when a message arrives, or when one sent on c is confirmed.
func (cl *Client) exchangeCount(c *conn) int64 {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.counters.inMessages.Load() + c.tracker.confirmed.Messages
}
