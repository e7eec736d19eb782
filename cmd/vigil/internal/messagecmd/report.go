package messagecmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"vigil/cmd/vigil/internal/output"
	"vigil/internal/cli"
)

// report counts messages by subject, for vigil sub --report-subjects.
type report struct {
	top      int // number of subjects to print
	subjects map[string]*traffic
	total    traffic
}

// traffic is the number of messages and bytes on a subject.
type traffic struct {
	subject         string
	messages, bytes int
}

// maxSubjects limits the memory of a report. Without it, the report could grow forever, because every
// request has its own reply subject. Further subjects are counted together, as "(others)".
const maxSubjects = 100_000

// add counts a message with this number of bytes.
func (r *report) add(subject string, bytes int) {
	t := r.subjects[subject]
	if t == nil {
		if len(r.subjects) == maxSubjects {
			subject = "(others)"
		}
		t = r.subjects[subject]
		if t == nil {
			t = &traffic{subject: subject}
			r.subjects[subject] = t
		}
	}
	for _, t := range []*traffic{t, &r.total} {
		t.messages++
		t.bytes += bytes
	}
}

// busiest returns the subjects with the most messages.
func (r *report) busiest() []*traffic {
	list := make([]*traffic, 0, len(r.subjects))
	for _, t := range r.subjects {
		list = append(list, t)
	}
	slices.SortFunc(list, func(a, b *traffic) int {
		return cmp.Or(cmp.Compare(b.messages, a.messages), strings.Compare(a.subject, b.subject))
	})
	return list[:min(r.top, len(list))]
}

// text formats the report as a table, with the totals in the last line.
func (r *report) text() string {
	var b strings.Builder
	line := func(messages, bytes any, subject string) {
		fmt.Fprintf(&b, "%10v %14v  %s\n", messages, bytes, subject)
	}
	line("messages", "bytes", "subject")
	for _, t := range r.busiest() {
		line(t.messages, t.bytes, t.subject)
	}
	line(r.total.messages, r.total.bytes, fmt.Sprintf("all %d subjects", len(r.subjects)))
	return b.String()
}

// records formats the report as lines of JSON.
func (r *report) records() string {
	var b strings.Builder
	for _, t := range r.busiest() {
		b.Write(output.Encode(output.Record{Type: "subject", Subject: t.subject, Messages: t.messages, Bytes: &t.bytes}))
		b.WriteByte('\n')
	}
	return b.String()
}

// reportEvery is the time between two updates of the report on a terminal.
const reportEvery = time.Second

// showReports updates the report on a terminal every second. The caller must call end, which stops the
// updates and prints the last report. With --json, or without a terminal, this is the only report.
func (p *printer) showReports() (end func() error) {
	show := func(prefix string) error {
		p.mu.Lock()
		defer p.mu.Unlock()
		text := p.report.text()
		if p.flags.JSON {
			text = p.report.records()
		}
		if p.terminal {
			text = prefix + cli.Visible(text) // Visible would escape the control characters in prefix
		}
		p.out.WriteString(text)
		if err := p.out.Flush(); err != nil {
			return fmt.Errorf("write the report: %w", err)
		}
		return nil
	}
	if !p.terminal || p.flags.JSON {
		return func() error { return show("") }
	}
	stop, stopped := make(chan struct{}), make(chan struct{})
	// Stops when end is called, which waits for it.
	go func() {
		defer close(stopped)
		ticker := time.NewTicker(reportEvery)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				_ = show(output.ClearScreen) // p.out keeps an error, so end returns it
			case <-stop:
				return
			}
		}
	}()
	return func() error {
		close(stop)
		<-stopped
		return show(output.ClearScreen)
	}
}
