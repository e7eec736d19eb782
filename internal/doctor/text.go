package doctor

//vigil:pure

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"
)

// Limits that fit the report on one screen.
const (
	maxFindings     = 7
	maxNotesPerKind = 2 // findings of level Note and the same kind
	maxSubscribers  = 10
)

// Text formats the report for one screen. Its first line is a complete result for Nagios.
func (r *Report) Text() string {
	var b strings.Builder
	headline := r.Summary
	if r.Subject != "" {
		headline = printable(r.Subject) + ": " + headline
	}
	fmt.Fprintf(&b, "%-8s  %s\n", strings.ToUpper(levelNames[r.Status]), headline)
	shown, notes := 0, make(map[string]int) // notes: their number by kind
	// The findings are sorted by level, with the notes last. So maxNotesPerKind skips only notes.
	for i, f := range r.Findings {
		if f.Level == Note {
			notes[f.Kind]++
		}
		if shown == maxFindings || notes[f.Kind] > maxNotesPerKind {
			continue
		}
		shown++
		level := levelNames[f.Level]
		if f.Level == Note {
			level = "note" // levelNames has "ok", which suits the status of a report, but not a finding
		}
		if i > 0 || f.Text != r.Summary { // the first line has the summary already
			fmt.Fprintf(&b, "%-8s  %s\n", level, f.Text)
		}
		if f.Client != nil {
			fmt.Fprintf(&b, "          %s\n", f.Client.where())
		}
		if f.Remedy != "" {
			fmt.Fprintf(&b, "          → %s\n", f.Remedy)
		}
	}
	if more := len(r.Findings) - shown; more > 0 {
		fmt.Fprintf(&b, "          and %d more; --json prints all\n", more)
	}
	if len(r.Subscribers) > 0 {
		b.WriteByte('\n')
		r.table(&b)
	}
	others := slices.DeleteFunc(slices.Clone(r.Unseen), func(unseen string) bool {
		return slices.ContainsFunc(r.Findings[:min(len(r.Findings), maxFindings)], func(f Finding) bool { return f.Text+"; "+f.Remedy == couldNotSee+unseen })
	})
	if len(others) > 0 {
		b.WriteByte('\n')
	}
	for _, unseen := range others {
		fmt.Fprintf(&b, "not seen: %s\n", unseen)
	}
	return b.String()
}

// where describes the client's connection and how long it has lasted.
func (s *Subscriber) where() string {
	text := fmt.Sprintf("%s at %s, client %d", s.Address, shortServerName(s.Server), s.CID)
	if s.Queue != "" {
		text += ", queue group " + printable(s.Queue)
	}
	if s.Ended != nil {
		return text + ", connected for " + formatDuration(s.Ended.Sub(s.Since))
	}
	return text + ", connected for " + formatDuration(s.now.Sub(s.Since))
}

// table writes the list of subscribers.
func (r *Report) table(b *strings.Builder) {
	w := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "SUBSCRIBER\tSTATE\tADDRESS\tSERVER\tSUBJECT\tGROUP\tCONNECTED\tACTIVE\tMESSAGES\tPENDING")
	for i, s := range r.Subscribers {
		if i == maxSubscribers {
			break
		}
		name := s.Name
		if name == "" {
			name = s.User
		}
		servers := shortServerName(s.Server)
		if s.SecondServer != "" {
			servers += "+" + shortServerName(s.SecondServer)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%d\t%s\n", dash(printable(name)), wordFor(s.State), s.Address, servers, printable(s.Subject), dash(printable(s.Queue)),
			formatDuration(s.now.Sub(s.Since)), formatDuration(s.now.Sub(s.Active))+" ago", s.Messages, formatSize(s.Pending))
	}
	_ = w.Flush() // a Builder returns no errors
	if n := len(r.Subscribers) - maxSubscribers; n > 0 {
		fmt.Fprintf(b, "and %d more; --json prints all\n", n)
	}
}

// dash returns "-" for an empty cell of the table.
func dash(text string) string {
	if text == "" {
		return "-"
	}
	return text
}

// formatDuration formats a duration with at most two units, such as "2 min 5 s".
func formatDuration(d time.Duration) string {
	switch d = max(d, 0); {
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	case d < time.Minute:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < time.Hour:
		return fmt.Sprintf("%d min %d s", int(d.Minutes()), int(d.Seconds())%60)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h %d min", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%d days", int(d.Hours())/24)
}

// formatSize formats a number of bytes.
func formatSize(n int64) string {
	return humanize.IBytes(uint64(max(n, 0)))
}
