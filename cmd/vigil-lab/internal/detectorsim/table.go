package detectorsim

import (
	"fmt"
	"io"
	"math"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"vigil/cmd/vigil-lab/internal/report"
)

// WriteTable writes the results as a table for a terminal with 100 columns.
func WriteTable(w io.Writer, results []Result) {
	t := report.NewNumberTable("model", "detector", "T_D mean", "p99", "max", "alarms / 30 d", "each", "wrong", "B/s")
	for i, r := range results {
		name := r.Model.Name
		if i > 0 && results[i-1].Model.Name == name {
			name = ""
		} else if i > 0 {
			t.AppendSeparator()
		}
		t.AppendRow(r.row(name))
	}
	report.WriteNumberTable(w, t)
}

// row returns a row of the table. name is the model's name, or "" if the row above has the same model.
func (r Result) row(name string) table.Row {
	alarms, each, wrong := text.FgGreen.Sprint("none"), "", ""
	if r.Mistakes > 0 {
		alarms, each = formatCount(r.MistakesPer30Days()), formatDuration(r.MistakeTime)
		wrong = formatShare(1 - r.Accuracy)
		if r.MistakesPer30Days() > 30 {
			alarms = text.FgRed.Sprint(alarms)
		}
	}
	slowest := formatDuration(r.Detection.Max)
	if r.Missed > 0 {
		slowest = text.FgRed.Sprintf("%d missed", r.Missed)
	}
	return table.Row{name, r.Detector.Name, formatDuration(r.Detection.Mean), formatDuration(r.Detection.P99), slowest, alarms, each, wrong,
		fmt.Sprintf("%.0f", r.BytesPerSecond)}
}

// formatDuration formats a duration with three digits.
func formatDuration(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%d ms", d.Milliseconds())
	}
	s := d.Seconds()
	return fmt.Sprintf("%.*f s", max(0, 2-int(math.Log10(s))), s)
}

// formatShare formats a share in percent. Most shares here are very small.
func formatShare(x float64) string {
	if x >= 0.01 {
		return fmt.Sprintf("%.0f %%", x*100)
	}
	return fmt.Sprintf("%.1g %%", x*100)
}

// formatCount formats a number, in thousands if it is large.
func formatCount(n float64) string {
	switch {
	case n >= 1e5:
		return fmt.Sprintf("%.0f k", n/1e3)
	case n >= 1e4:
		return fmt.Sprintf("%.1f k", n/1e3)
	case n >= 10 || n == math.Trunc(n):
		return fmt.Sprintf("%.0f", n)
	default:
		return fmt.Sprintf("%.1f", n)
	}
}

// WriteNotes writes the explanation of the table's columns.
func WriteNotes(w io.Writer, length Length) {
	fmt.Fprintf(w, `T_D: time from the peer's end until it is detected, for %d dead peers. Alarms: false alarms
in %g simulated days; "each" is the mean time until a byte arrived on another connection, and
"wrong" the share of the time with a false alarm. B/s: probes and answers as Ethernet frames
on an idle connection.
`, length.Kills, length.Days)
}
