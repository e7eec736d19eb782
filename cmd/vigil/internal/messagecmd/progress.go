package messagecmd

import (
	"fmt"
	"time"

	"vigil/internal/cli"
)

// progress shows on a terminal how many messages were sent. The methods of a nil *progress do
// nothing.
type progress struct {
	console *cli.Console
	total   int // 0 if unknown
	started time.Time
	shown   time.Time // time of the latest update
	sent    int
}

// progressEvery is the time between two updates.
const progressEvery = 200 * time.Millisecond

// newProgress returns nil if there is nothing to show: for a single message, or without a terminal.
func newProgress(console *cli.Console, total int) *progress {
	if !console.Terminal() || total == 1 {
		return nil
	}
	now := time.Now()
	return &progress{console: console, total: total, started: now, shown: now}
}

// step counts a message.
func (p *progress) step() {
	if p == nil {
		return
	}
	p.sent++
	if now := time.Now(); now.Sub(p.shown) >= progressEvery {
		p.shown = now
		p.console.SetStatus(p.line(now))
	}
}

// line returns the text, such as "20 of 100 messages (20 %), 5/s".
func (p *progress) line(now time.Time) string {
	rate := float64(p.sent) / now.Sub(p.started).Seconds()
	if p.total == 0 {
		return fmt.Sprintf("%d messages, %.0f/s", p.sent, rate)
	}
	return fmt.Sprintf("%d of %d messages (%d %%), %.0f/s", p.sent, p.total, int64(p.sent)*100/int64(p.total), rate)
}

// end removes the line from the terminal.
func (p *progress) end() {
	if p != nil {
		p.console.SetStatus("")
	}
}
