package lesson

import (
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"vigil/cmd/vigil-lab/internal/report"
)

// Columns writes the log lines of several experiments side by side, in one column for each. Its methods
// may be called concurrently.
type Columns struct {
	out   io.Writer
	wide  bool     // all columns fit into the terminal
	heads []string // headings

	mu sync.Mutex // held while a line is written
}

// columnWidth is the width of a column: the longest line of a server.
const columnWidth = 52

// NewColumns returns columns with the given headings. width is the width of the terminal, or 0
// without a terminal. If the columns do not fit, each line starts with its heading instead.
func NewColumns(out io.Writer, width int, heads ...string) *Columns {
	c := &Columns{out: out, heads: heads, wide: width == 0 || width >= timeWidth+len(heads)*columnWidth}
	if c.wide {
		fmt.Fprintf(out, "%*s", timeWidth, "")
		for k, head := range heads {
			c.cell(k, head)
		}
		fmt.Fprintln(out)
	}
	return c
}

// timeWidth is the width of the time at the start of a line.
const timeWidth = 11

// WriteLine writes a line of experiment k.
func (c *Columns) WriteLine(k int, l Line) {
	line := fmt.Sprintf("%-7s %s", l.Who, l.Text)
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprintf(c.out, "%7.2f s  ", l.At.Seconds())
	if !c.wide {
		fmt.Fprintf(c.out, "[%s] %s\n", c.heads[k], line)
		return
	}
	for n := range k {
		c.cell(n, "")
	}
	fmt.Fprintln(c.out, line)
}

// cell writes a cell. It pads all but the last one.
func (c *Columns) cell(k int, content string) {
	if k == len(c.heads)-1 {
		fmt.Fprint(c.out, content)
		return
	}
	fmt.Fprintf(c.out, "%-*s", columnWidth, content)
}

// proseWidth is the width of text if the terminal's width is unknown. All tables fit into it.
const proseWidth = 80

// writeProse writes a paragraph that fits the terminal; a width of 0 means that there is no
// terminal.
func writeProse(w io.Writer, width int, paragraph string) {
	if width <= 0 {
		width = proseWidth
	}
	report.WriteText(w, paragraph, width, "")
}

// WriteOutcomes writes a sentence about each experiment. width is the width of the terminal, or 0.
func WriteOutcomes(w io.Writer, all []Outcome, width int) {
	for _, o := range all {
		writeProse(w, width, fmt.Sprintf("A server that sleeps for %s: %s", formatSeconds(o.SleepS*o.Scale), o.sentence()))
	}
}

// sentence describes the outcome.
func (o Outcome) sentence() string {
	text := fmt.Sprintf("%d heartbeats, %d answers, %d bytes: ", o.Heartbeats, o.Answers, o.Bytes)
	if o.Dead {
		text += fmt.Sprintf("the client closed the connection %s after the last byte (expected: %s).", formatSeconds(*o.DeadAfterMS/1000), formatSeconds(o.DueMS/1000))
	} else {
		text += "the connection stays open."
	}
	if o.ProcessedMS != nil {
		text += fmt.Sprintf(" While the server slept, it handled another client's message within %.1f ms.", *o.ProcessedMS)
	}
	return text
}

// formatSeconds formats a number of seconds.
func formatSeconds(s float64) string {
	switch {
	case s >= 1:
		return fmt.Sprintf("%.2f s", s)
	case s >= 0.01:
		return fmt.Sprintf("%.0f ms", 1000*s)
	}
	return fmt.Sprintf("%.1f ms", 1000*s)
}

// wrapColumns wraps the text in some columns of t, and separates the rows by lines. columns are their
// numbers, from 1.
func wrapColumns(t table.Writer, width int, columns ...int) {
	var configs []table.ColumnConfig
	for _, n := range columns {
		configs = append(configs, table.ColumnConfig{Number: n, WidthMax: width, WidthMaxEnforcer: text.WrapSoft})
	}
	t.SetColumnConfigs(configs)
	t.Style().Options.SeparateRows = true
}

// WriteKeepAlive writes the cases as a table, and the detection time with the kernel's default
// settings.
func WriteKeepAlive(w io.Writer, f KeepAliveFindings, width int) {
	writeProse(w, width, fmt.Sprintf("The settings are TCP_KEEPIDLE %v, TCP_KEEPINTVL %v and TCP_KEEPCNT %d.", f.Idle, f.Interval, f.Count))
	t := report.NewTable(w, "the peer", "a read returns", "after", "due\n(computed)", "segments\nout, in")
	wrapColumns(t, 19, 1, 2)
	for _, c := range f.Cases {
		result, after, due := c.Result, formatMS(c.AfterMS), formatMS(c.ComputedMS)
		if result == "" {
			result = "not yet"
		}
		t.AppendRow(table.Row{c.Case, result, after, due, fmt.Sprintf("%d, %d", c.Sent, c.Received)})
	}
	t.Render()
	bound := f.System.Bound()
	writeProse(w, width, fmt.Sprintf("A program that only enables keep-alive detects a dead peer after %.0f s + %d × %.0f s = %.0f s on this kernel (computed). Linux's default is 7200 s + 9 × 75 s = 7875 s, 2 h 11 min 15 s.",
		f.System.Idle.Seconds(), f.System.Count, f.System.Interval.Seconds(), bound.Seconds()))
	writeProse(w, width, fmt.Sprintf("While data is unacknowledged, keep-alive sends no probes. TCP then sends the data again for %.1f s (computed, tcp_retries2 = 15).", Retransmission.Seconds()))
}

// formatMS formats a time in milliseconds. Nil means that there is none.
func formatMS(ms *float64) string {
	if ms == nil {
		return "–"
	}
	return formatSeconds(*ms / 1000)
}

// WriteDatagrams writes the cases as a table, and the conclusion.
func WriteDatagrams(w io.Writer, found []DatagramCase, width int) {
	t := report.NewTable(w, "the peer", "error of a plain\nUDP socket", "after", "detected by\nthe heartbeat", "bound")
	for _, c := range found {
		socket := c.Socket
		if socket == "" {
			socket = "none"
		}
		t.AppendRow(table.Row{c.Case, socket, formatMS(c.SocketMS), formatMS(c.DetectedMS), formatMS(&c.BoundMS)})
	}
	t.Render()
	writeProse(w, width, "So a heartbeat works without a connection. UDP has neither FIN nor retransmission. If only the process has ended, its host may report by ICMP that the port is closed. If the host has vanished, no socket gets an error.")
}

// WriteProbes writes both tables, and the conclusions.
func WriteProbes(w io.Writer, f ProbeFindings, width int) {
	t := report.NewTable(w, "lost each way", "probes", "", "1 in a row", "2", "3", "4")
	for _, l := range f.Links {
		measured, computed := table.Row{fmt.Sprintf("%.0f %%", 100*l.Loss), l.Probes, "measured"}, table.Row{"", "", "computed"}
		for n := range maxInARow {
			measured, computed = append(measured, formatShare(l.Mistaken[n])), append(computed, formatShare(l.Computed[n]))
		}
		t.AppendRows([]table.Row{measured, computed})
	}
	t.Render()
	writeProse(w, width, "The table shows how often 1 to 4 probes in a row are all unanswered although the peer is alive. A single unanswered probe proves little. Each further probe makes a false alarm rarer by the same factor, and detection later by one Interval. Over TCP the kernel sends a lost probe again, and further probes leave time for that.")
	fmt.Fprintln(w)
	t = report.NewTable(w, "heartbeat over TCP", "bytes\neach way", "frames", "bytes on\nthe wire", "every", "bytes/s", "of\n1 Mbit/s")
	wrapColumns(t, 15, 1)
	for _, c := range f.Costs {
		t.AppendRow(table.Row{c.Heartbeat, c.Bytes, fmt.Sprintf("%.1f", c.Frames), fmt.Sprintf("%.0f", c.Wire), fmt.Sprintf("%.3g s", c.EveryS),
			fmt.Sprintf("%.0f", c.BytesPerS), fmt.Sprintf("%.3f %%", 100*c.BytesPerS*8/1e6)})
	}
	t.Render()
	writeProse(w, width, "Frames and their bytes are measured on the peer's link, with Ethernet headers and acknowledgements; bytes/s is computed from them. Probes are sent only on idle connections.")
}

// formatShare formats a share in percent, with three digits.
func formatShare(x float64) string { return fmt.Sprintf("%.3g %%", 100*x) }

// Length returns about how long the experiment takes.
func (e Experiment) Length() time.Duration {
	scale := e.Scale
	if scale == 0 {
		scale = 1
	}
	if e.Sleep >= 9*time.Second { // the client closes the connection 9 s after its first PING
		return clientSchedule(scale).Bound()
	}
	return scaled(36*time.Second, scale) // two rounds: each has 10 s of silence, and 8 s until the second answer
}
