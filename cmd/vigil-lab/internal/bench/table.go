package bench

import (
	"fmt"
	"io"
	"slices"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"vigil/cmd/vigil-lab/internal/report"
)

// WriteTable writes the results and ratios as a table for terminals with 100 columns.
func WriteTable(w io.Writer, results []Result, ratios []Ratio) {
	t := report.NewNumberTable("scenario", "broker", "per s", "CPU µs", "min–max", "p50", "p99", "MiB", "KiB each")
	for i, r := range results {
		name := ""
		if i == 0 || results[i-1].Scenario.Name != r.Scenario.Name {
			name = r.Scenario.Name
		}
		t.AppendRow(r.row(name))
		if i+1 == len(results) || results[i+1].Scenario.Name != r.Scenario.Name {
			ofScenario := slices.DeleteFunc(slices.Clone(ratios), func(ratio Ratio) bool { return ratio.Scenario != r.Scenario.Name })
			for n, ratio := range ofScenario {
				t.AppendRow(ratio.row(results[0].Broker, n > 0))
			}
			t.AppendSeparator()
		}
	}
	report.WriteNumberTable(w, t)
}

// row returns a row of the table. name is the scenario's name in its first row, otherwise empty.
func (r Result) row(name string) table.Row {
	if r.Err != nil {
		return table.Row{name, r.Broker, text.FgRed.Sprint("failed")}
	}
	mark := ""
	if r.Noisy() {
		mark = " ~"
	}
	spread := "–"
	if r.CPU != nil {
		spread = short(r.CPU.Min) + "–" + short(r.CPU.Max)
	}
	return table.Row{name, r.Broker + mark, rateText(r.PerSecond), medianText(r.CPU), spread,
		latencyText(r.P50), latencyText(r.P99), memoryText(r.Peak), medianText(r.Each)}
}

// row returns a row with a ratio, below the results of a scenario. first is the name of the first contender. The name of
// the row is "ratio" if first is compared with another contender, "to FIRST" if another one is compared with first, and
// "of NAME" for two others. After another ratio, "vs. NAME" replaces "ratio".
func (r Ratio) row(first string, followsOther bool) table.Row {
	name := "of " + r.Of
	switch {
	case first == r.Of && followsOther:
		name = "vs. " + r.To
	case first == r.Of:
		name = "ratio"
	case first == r.To:
		name = "to " + r.To
	}
	return table.Row{"", text.Bold.Sprint(name), ratioText(r.Throughput), ratioText(r.CPU), "", ratioText(r.P50), ratioText(r.P99), "", ratioText(r.Memory)}
}

// ratioText formats a ratio: green if it is an advantage, otherwise red.
func ratioText(ratio *float64) string {
	if ratio == nil {
		return ""
	}
	colour := text.FgGreen
	if *ratio < 1 {
		colour = text.FgRed
	}
	return colour.Sprint(short(*ratio) + "×")
}

// medianText formats the median, or a dash for nil.
func medianText(s *Summary) string {
	if s == nil {
		return "–"
	}
	return short(s.Median)
}

// rateText formats a rate with the suffix k or M.
func rateText(s *Summary) string {
	if s == nil {
		return "–"
	}
	switch v := s.Median; {
	case v >= 1e6:
		return short(v/1e6) + " M"
	case v >= 1e3:
		return short(v/1e3) + " k"
	default:
		return short(v)
	}
}

// latencyText formats microseconds with a suitable unit.
func latencyText(s *Summary) string {
	if s == nil {
		return "–"
	}
	switch v := s.Median; {
	case v >= 1e6:
		return short(v/1e6) + " s"
	case v >= 1e3:
		return short(v/1e3) + " ms"
	default:
		return short(v) + " µs"
	}
}

// memoryText formats KiB as MiB.
func memoryText(s *Summary) string {
	if s == nil {
		return "–"
	}
	return fmt.Sprintf("%.0f", s.Median/1024)
}

// comparison names the contenders that the ratios compare.
func (b Bench) comparison(ratios []Ratio) string {
	if len(ratios) == 1 {
		return ratios[0].Of + " against " + ratios[0].To
	}
	return b.Contenders[0].Name + " against " + b.rivals()
}

// rivals returns the names of the contenders with which the first one is compared: another broker and another client.
func (b Bench) rivals() string {
	names := b.Contenders[1].Name
	for _, c := range b.Contenders {
		if c.Kind == Client && c.Roles == nil && !b.isFirst(c) {
			return names + ", or " + c.Name
		}
	}
	return names
}

// WriteNotes writes the explanations below the table.
func WriteNotes(w io.Writer, b Bench, results []Result, ratios []Ratio) {
	fmt.Fprintf(w, `Medians of the rounds. CPU: the CPU time of the broker, or of the client in the client
scenarios, for each counted operation. MiB: its peak memory. KiB each: its memory for
each connection or subscription.
Ratio: %s; above 1×, the first is better.
`, b.comparison(ratios))
	if slices.ContainsFunc(ratios, func(r Ratio) bool { return r.To == b.Contenders[0].Name }) {
		fmt.Fprintf(w, "To %s: the contender above, against %[1]s.\n", b.Contenders[0].Name)
	}
	if slices.ContainsFunc(results, Result.Noisy) {
		fmt.Fprintf(w, "~ The rounds differ by more than %.0f %%: measure again on a quieter machine.\n", noisy*100)
	}
	if !slices.ContainsFunc(results, func(r Result) bool { return r.CPU != nil || r.Peak != nil || r.Herd != nil }) {
		fmt.Fprintln(w, "On this system the CPU time and memory of other processes are not known: there are only rates and latencies.")
	}
	for _, r := range results {
		if r.Allocs != nil {
			fmt.Fprintf(w, "%s with %s: %s allocations for each of the %s.\n", r.Scenario.Name, r.Broker, short(r.Allocs.Median), r.Scenario.Counts)
		}
	}
	for _, r := range results {
		if r.Herd != nil {
			fmt.Fprintf(w, "%s, %s: %v.\n", r.Scenario.Name, r.Broker, *r.Herd)
		}
	}
}
