package matrix

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/lab"
)

// csvColumns are the columns of WriteCSV: the JSON keys of a Cell.
var csvColumns = []string{
	"broker", "activity", "fault", "contender", "run", "mode", "dead", "fault_ms", "detected_ms", "cause", "cause_right", "silence_ms",
	"reconnected_ms", "resumed", "resumed_ms", "missed", "published_lost", "deaf_ms", "deaf_reported_ms", "uncovered", "contradicted",
	"false_alarms", "closed", "paused_ms", "computed_ms", "idle_bytes_per_s", "broken", "run_id", "kept",
}

// WriteCSV writes the cells as a table with the keys of the JSON as its header. Null becomes an empty field.
func WriteCSV(w io.Writer, cells []Cell) error {
	rows := [][]string{csvColumns}
	for _, c := range cells {
		object, err := json.Marshal(c)
		if err != nil {
			return fmt.Errorf("lab: write cells: %w", err)
		}
		var values map[string]json.RawMessage
		if err := json.Unmarshal(object, &values); err != nil {
			return fmt.Errorf("lab: write cells: %w", err)
		}
		row := make([]string, len(csvColumns))
		for k, column := range csvColumns {
			row[k] = csvField(values[column])
		}
		rows = append(rows, row)
	}
	if err := csv.NewWriter(w).WriteAll(rows); err != nil {
		return fmt.Errorf("lab: write cells: %w", err)
	}
	return nil
}

// csvField returns a JSON value without quotes, empty for null.
func csvField(value json.RawMessage) string {
	var s string
	switch {
	case string(value) == "null":
		return ""
	case json.Unmarshal(value, &s) == nil:
		return s
	}
	return string(value)
}

// summary combines the repeats of a trial for one client.
type summary struct {
	Cell  // the first repeat
	cells []Cell
	// alarms counts the false alarms of all repeats, and closures the connections that the broker closed.
	alarms, closures int
	// kept counts the connections that the client reported as stale and kept. mostMissed is the highest number of missed
	// messages in one repeat.
	kept, mostMissed int
	// detected has the detection times of the repeats in which the client detected the fault itself, in ascending order.
	detected []time.Duration
	// connected has the times of these repeats until the client had another connection, in ascending order.
	connected []time.Duration
	// recovered has the times until the client received again, in the repeats in which it did not detect the fault itself.
	recovered []time.Duration
}

// summarise combines cells that differ only in their repeat. The summaries are in the order of the cells.
func summarise(cells []Cell) []summary {
	type key struct {
		broker, fault, contender string
		activity                 Activity
	}
	index := make(map[key]int) // where each summary is in the slice all
	var all []summary
	for _, c := range cells {
		k := key{c.Broker, c.Fault, c.Contender, c.Activity}
		n, known := index[k]
		if !known {
			n = len(all)
			index[k] = n
			all = append(all, summary{Cell: c})
		}
		s := &all[n]
		s.cells = append(s.cells, c)
		s.alarms += c.FalseAlarms
		s.closures += c.Closed
		s.kept += c.Kept
		s.mostMissed = max(s.mostMissed, c.Missed)
		if c.ResumedMS != nil && c.ComputedText != "" {
			s.recovered = append(s.recovered, time.Duration(*c.ResumedMS)*time.Millisecond)
		}
		if c.DetectedMS != nil && c.ComputedText == "" {
			s.detected = append(s.detected, time.Duration(*c.DetectedMS)*time.Millisecond)
			if c.ReconnectedMS != nil {
				s.connected = append(s.connected, time.Duration(*c.ReconnectedMS)*time.Millisecond)
			}
		}
	}
	for k := range all {
		slices.Sort(all[k].detected)
		slices.Sort(all[k].connected)
	}
	return all
}

// grade is the rating of a result. It determines the colour in the tables.
type grade int

const (
	gradeGood  grade = iota // detected in time; or, if the broker was not dead, no false alarm
	gradeLate               // detected later than Vigil promises
	gradeDeaf               // not always detected
	gradeFalse              // false alarm
)

// grade returns the rating of the client in all repeats.
func (s summary) grade() grade {
	switch {
	case s.alarms > 0:
		return gradeFalse
	case !s.Dead:
		return gradeGood
	case len(s.detected) < len(s.cells):
		return gradeDeaf
	case report.Quantile(s.detected, 0.5) <= lab.Promise+lab.EventSlack:
		return gradeGood
	}
	return gradeLate
}

// tableText returns the text for a table: the median detection time, or a word such as "quiet".
func (s summary) tableText() string {
	switch {
	case s.alarms > 0:
		return strconv.Itoa(s.alarms) + " false"
	case !s.Dead && s.closures > 0:
		return strconv.Itoa(s.closures) + " closed"
	case !s.Dead && s.kept > 0:
		return "kept"
	case !s.Dead:
		return "quiet"
	case len(s.detected) == 0 && s.ComputedMS != nil:
		return "(" + wholeSeconds(time.Duration(*s.ComputedMS)*time.Millisecond) + ")"
	case len(s.detected) == 0 && s.ComputedText == "never":
		return "never"
	case len(s.detected) == 0:
		return "undetected"
	}
	return rounded(report.Quantile(s.detected, 0.5)) + s.shareText(len(s.detected))
}

// details returns the lines below tableText. Only the tables of a cluster have the missed messages: there, clients
// with the same detection time miss different numbers of messages.
func (s summary) details() (lines []string) {
	if s.Broker == lab.NATSCluster && s.Activity != IdleActivity {
		lines = append(lines, fmt.Sprintf("missed %d", s.mostMissed))
	}
	if len(s.recovered) > 0 {
		lines = append(lines, "back at "+rounded(slices.Max(s.recovered))+s.shareText(len(s.recovered)))
	}
	return lines
}

// shareText returns a text such as " 2/3" for n of the repeats, or "" for all of them.
func (s summary) shareText(n int) string {
	if n == len(s.cells) {
		return ""
	}
	return fmt.Sprintf(" %d/%d", n, len(s.cells))
}

// seconds formats a time with two decimals, so that similar times can be compared.
func seconds(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) }

// rounded formats a time with two digits. More digits would differ in the next run.
func rounded(d time.Duration) string {
	switch {
	case d < time.Second:
		return seconds(d)
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return wholeSeconds(d)
}

// wholeSeconds formats a time in whole seconds.
func wholeSeconds(d time.Duration) string { return fmt.Sprintf("%.0f s", d.Seconds()) }

var gradeColours = map[grade]text.Color{gradeGood: text.FgGreen, gradeLate: text.FgYellow, gradeDeaf: text.FgRed, gradeFalse: text.FgMagenta}

// contendersIn returns the clients in the cells, in the order of the report.
func contendersIn(cells []Cell) []string {
	var names []string
	for _, c := range cells {
		if !slices.Contains(names, c.Contender) {
			names = append(names, c.Contender)
		}
	}
	return names
}

// WriteTables writes a table for each broker and activity, with one row for each fault. Explanations follow. width is the
// width of the terminal in characters, or 0 if it is unknown.
func WriteTables(w io.Writer, found Findings, width int) {
	if width <= 0 {
		width = report.MaxWidth
	}
	all := summarise(found.Cells)
	for _, block := range blocksOf(all) {
		fmt.Fprintf(w, "\n%s, %s\n", text.Bold.Sprint(block.Broker), block.Activity)
		// If the columns do not fit into the terminal, write several tables.
		for part := range slices.Chunk(block.Contenders, max(1, (width-faultWidth)/cellWidth)) {
			block.write(w, part)
		}
	}
	writeRepeats(w, all)
	for _, list := range []struct {
		heading string
		all     []explanation
	}{{"Results", resultsExplained}, {"Clients", contendersExplained(found.Cells)}, {"Faults", faultsExplained(found.Cells)}} {
		if len(list.all) > 0 {
			fmt.Fprintf(w, "\n%s\n", list.heading)
		}
		for _, e := range list.all {
			report.WriteText(w, e.Name+": "+e.About, min(width, report.MaxWidth), "  ")
		}
	}
	fmt.Fprintln(w)
	for _, note := range notes(found) {
		report.WriteText(w, note, min(width, report.MaxWidth), "")
	}
}

// Widths of the tables' columns, in characters.
const (
	faultWidth = 19
	cellWidth  = 18
)

// write writes the table with the columns of the given contenders.
func (b reportBlock) write(w io.Writer, contenders []string) {
	head := []any{"fault"}
	for _, name := range contenders {
		head = append(head, name)
	}
	t := report.NewTable(w, head...)
	for _, r := range b.Rows {
		row := table.Row{r.Fault}
		for _, name := range contenders {
			word := ""
			if n := slices.Index(b.Contenders, name); n >= 0 && r.Fields[n].Text != "" {
				word = gradeColours[r.Fields[n].grade].Sprint(r.Fields[n].Text)
				for _, detail := range r.Fields[n].Details {
					word += "\n" + detail
				}
			}
			row = append(row, word)
		}
		t.AppendRow(row)
	}
	t.Render()
}

// maxReconnectTime is the longest time from the detection until a client of a cluster is connected to another server:
// some round trips, and the delays of a busy machine.
const maxReconnectTime = 250 * time.Millisecond

// writeRepeats writes the distribution of the times that were measured more than once: until the detection, and until
// the client of a cluster was connected to another server.
func writeRepeats(w io.Writer, all []summary) {
	detected := report.NewTable(nil, "broker", "activity", "fault", "contender", "n", "min", "median", "p95", "max")
	connected := report.NewTable(nil, "fault", "contender", "n", "min", "median", "p95", "max", "in time")
	for _, s := range all {
		if len(s.cells) > 1 && len(s.detected) > 0 {
			detected.AppendRow(append(table.Row{s.Broker, s.Activity, s.Fault, s.Contender}, s.spread(s.detected)...))
		}
		if len(s.cells) > 1 && len(s.connected) > 0 && s.Broker == lab.NATSCluster {
			connected.AppendRow(append(append(table.Row{s.Fault, s.Contender}, s.spread(s.connected)...), s.inTime()))
		}
	}
	if detected.Length() > 0 {
		fmt.Fprintf(w, "\nRepeats: detected after\n%s\n", detected.Render())
	}
	if connected.Length() > 0 {
		fmt.Fprintf(w, "\nRepeats: connected to another server after (in time: at most the computed detection time plus %v)\n%s\n", maxReconnectTime, connected.Render())
	}
}

// spread returns the columns n, min, median, p95 and max of sorted times.
func (s summary) spread(d []time.Duration) table.Row {
	return table.Row{fmt.Sprintf("%d/%d", len(d), len(s.cells)), seconds(d[0]), seconds(report.Quantile(d, 0.5)), seconds(report.Quantile(d, 0.95)), seconds(d[len(d)-1])}
}

// inTime returns in how many repeats the client was connected again in time, such as "19/20". In time means: within its
// longest computed detection time plus maxReconnectTime. inTime returns "" if the client has no such time.
func (s summary) inTime() string {
	c, err := lab.ContenderNamed(s.Contender)
	if err != nil || c.MaxDetection == 0 { // the user's program, or a client that never detects it
		return ""
	}
	n := 0
	for _, d := range s.connected {
		if d <= c.MaxDetection+maxReconnectTime {
			n++
		}
	}
	return fmt.Sprintf("%d/%d", n, len(s.cells))
}

// notes returns the explanations below the tables, and the trials that were left out, were skipped or have failed.
func notes(found Findings) []string {
	all := []string{
		"Each client is a process in its own network namespace, as if it had its own host. Faults of the broker last until all clients have detected them, if the run is long enough.",
	}
	if len(found.Cells) > 0 {
		all = append(all, "This run is "+found.Cells[0].RunID+".")
	}
	if warning := found.Interruption(); warning != "" {
		all = append(all, warning)
	}
	for _, s := range found.LeftOut {
		all = append(all, "Left out: "+s)
	}
	for _, s := range found.Skipped {
		all = append(all, "Skipped: "+s)
	}
	for _, s := range found.Failed {
		all = append(all, "Failed: "+s)
	}
	if _, broken := found.promises(); len(broken) > 0 {
		all = append(all, fmt.Sprintf("Vigil's promises were broken in %d cells:", len(broken)))
		all = append(all, broken...)
	}
	return all
}
