//go:build slow

package broker

import (
	"fmt"
	"io"
	"math/rand/v2"

	"vigil/internal/protocol/subject"
)

func matches(pattern, published string) bool { return subject.Match(pattern, published) }

// subscribeAndUnsubscribe subscribes and unsubscribes again and again, sometimes with a maximum,
// always with the same sid. Now and then it disconnects. It ends when the publishers have ended.
func (s *stress) subscribeAndUnsubscribe(r *rand.Rand) error {
	c := s.dial()
	patterns := []string{"s.*.*", "s.1.*", ">", "s.*.p2", "nobody.*"}
	for !s.over.Load() {
		pattern := patterns[r.IntN(len(patterns))]
		clear(c.next[:]) // messages are in order only within one subscription
		text := fmt.Sprintf("SUB %s 1\r\n", pattern)
		limit := -1
		if r.IntN(3) == 0 {
			// The limit applies only after the broker has handled the UNSUB. Messages can arrive
			// between SUB and UNSUB, although they are sent together.
			limit = 1 + r.IntN(20)
			text += fmt.Sprintf("UNSUB 1 %d\r\n", limit)
		}
		if _, err := io.WriteString(c.conn, text+"PING\r\n"); err != nil {
			return err
		}
		got, err := c.until(pattern, 0)
		if err != nil {
			return err
		}
		known := got // the PONG means that the UNSUB was handled
		if r.IntN(10) == 0 {
			// Disconnect without an UNSUB.
			c.conn.Close()
			c = s.dial()
			continue
		}
		io.WriteString(c.conn, "UNSUB 1\r\nPING\r\n")
		if got, err = c.until(pattern, got); err != nil {
			return err
		}
		if limit >= 0 && got > max(limit, known) {
			return fmt.Errorf("restless: %d messages on %s, want at most %d: %d had arrived when the limit began", got, pattern, limit, known)
		}
	}
	return nil
}

// until reads the messages of a subscription up to the next PONG. It returns got plus their number.
func (c *stressConn) until(pattern string, got int) (int, error) {
	for {
		m, err := c.read()
		switch {
		case err != nil:
			return got, fmt.Errorf("restless: %w", err)
		case m.op == "PONG":
			return got, nil
		case m.op != "MSG":
			return got, fmt.Errorf("restless: got %q", m.op)
		case !matches(pattern, m.subject):
			return got, fmt.Errorf("restless: a message on %s for a subscription to %s", m.subject, pattern)
		}
		if err := c.ordered(m); err != nil {
			return got, fmt.Errorf("restless, %s: %w", pattern, err)
		}
		got++
	}
}
