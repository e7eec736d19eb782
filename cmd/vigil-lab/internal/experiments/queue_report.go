package experiments

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// Loss has the number of messages that the queue group of one broker lost, and when.
type Loss struct {
	Broker  string     `json:"broker"`
	Mode    fault.Mode `json:"mode"`
	Members int        `json:"members"`
	// WindowS is how long the run lasted after the member's host lost power.
	WindowS float64 `json:"window_s"`
	// PerS is how many messages were published a second.
	PerS float64 `json:"per_s"`
	// Taken counts the messages that the broker confirmed: those after the power loss, and those that were published up to
	// 5 s earlier.
	Taken int `json:"taken"`
	// Lost counts the confirmed messages that no member received.
	Lost int `json:"lost"`
	// Twice counts the confirmed messages that were received more than once.
	Twice int `json:"twice"`
	// LastLostMS is the time from the power loss until the last lost message was published. It is nil if none was lost.
	LastLostMS *int64 `json:"last_lost_ms"`
	// StillLosing is set if the broker still delivered to the dead member at the end of the run.
	StillLosing bool `json:"still_losing"`
	// ComputedMS is the longest time until the broker stops delivering to the dead member, and ComputedLost
	// the number of messages that are lost by then. Both are computed from the broker's settings and the rate.
	// They are nil if StillLosing is not set. If the socket is full, a write deadline can end the deliveries sooner.
	ComputedMS   *int64 `json:"computed_ms"`
	ComputedLost *int   `json:"computed_lost"`
}

// WriteLosses writes the losses as a table and as a sentence.
func WriteLosses(w io.Writer, losses []Loss) {
	t := report.NewTable(w, "broker", "taken", "lost", "last lost after", "at the latest (computed)")
	for _, l := range losses {
		last, computed := "–", "–"
		if l.LastLostMS != nil {
			last = fmt.Sprintf("%.3f s", float64(*l.LastLostMS)/1000)
		}
		if l.StillLosing {
			last = "still losing"
			computed = fmt.Sprintf("%d in %d s", *l.ComputedLost, *l.ComputedMS/1000)
		}
		t.AppendRow(table.Row{l.Broker, l.Taken, l.Lost, last, computed})
	}
	t.Render()
	if slices.ContainsFunc(losses, func(l Loss) bool { return l.StillLosing }) {
		fmt.Fprintln(w, "(computed): from the broker's settings and the rate. A write deadline can end it sooner if the socket is full.")
	}
	var said []string
	for _, l := range losses {
		said = append(said, l.sentence())
	}
	fmt.Fprintln(w, strings.Join(said, "; ")+".")
}

// sentence describes the loss in a few words.
func (l Loss) sentence() string {
	switch {
	case l.Lost == 0:
		return l.Broker + " lost nothing"
	case l.StillLosing:
		return fmt.Sprintf("%s lost %d messages in %.0f s and continues", l.Broker, l.Lost, l.WindowS)
	}
	return fmt.Sprintf("%s lost %d messages, the last one %.1f s after the member's host lost power",
		l.Broker, l.Lost, float64(*l.LastLostMS)/1000)
}

// QueueVerdict returns nil if Vigil's broker stopped delivering to the dead member in time, and no message was received twice.
func QueueVerdict(losses []Loss) error {
	judged := 0
	for _, l := range losses {
		if l.Twice > 0 {
			return fmt.Errorf("lab: queue: %s: %d messages were received twice", l.Broker, l.Twice)
		}
		if l.Broker != lab.Vigil {
			continue
		}
		judged++
		latest := vigilMaxLosing + lab.EventSlack
		if l.LastLostMS != nil && *l.LastLostMS > latest.Milliseconds() {
			return fmt.Errorf("lab: queue: vigil still lost messages after %v, want at most %v",
				time.Duration(*l.LastLostMS)*time.Millisecond, latest)
		}
	}
	if judged == 0 {
		return fmt.Errorf("lab: queue: there is no result of vigil")
	}
	return nil
}
