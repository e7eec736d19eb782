package growth

import (
	"fmt"
	"io"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"

	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/lab"
)

// WriteTable writes the costs as a table, with a line for each operation.
func WriteTable(w io.Writer, costs []Cost) {
	t := report.NewNumberTable("operation", "stored", "vigil, ms", "growth", "nats-server, ms", "growth")
	var row table.Row
	for _, c := range costs {
		if c.Broker == lab.Vigil {
			row = table.Row{c.Operation, fmt.Sprintf("%s → %s", count(c.Size), count(factor*c.Size))}
		}
		row = append(row, fmt.Sprintf("%.0f → %.0f", c.SmallMS, c.LargeMS), fmt.Sprintf("×%.1f", c.Growth()))
		if c.Broker != lab.Vigil {
			t.AppendRow(row)
		}
	}
	report.WriteNumberTable(w, t)
}

// count returns a number as "10k" or "1M".
func count(n int) string {
	switch {
	case n >= 1_000_000:
		return fmt.Sprint(n/1_000_000, "M")
	case n >= 1000:
		return fmt.Sprint(n/1000, "k")
	}
	return fmt.Sprint(n)
}

// Verdict returns an error if a cost of Vigil's broker grows more than twice as fast as that of nats-server, or is higher
// at the larger size. Differences below noise do not count.
func Verdict(costs []Cost) error {
	var faults []string
	for i, c := range costs {
		if c.Broker != lab.Vigil || i+1 == len(costs) {
			continue
		}
		other := costs[i+1]
		if limit := 2 * max(1, other.Growth()); c.Growth() > limit && c.LargeMS-limit*c.SmallMS > noise {
			faults = append(faults, fmt.Sprintf("%s grows by ×%.1f, with nats-server by ×%.1f", c.Operation, c.Growth(), other.Growth()))
		}
		if c.LargeMS-other.LargeMS > noise {
			faults = append(faults, fmt.Sprintf("%s costs %.0f ms, with nats-server %.0f ms", c.Operation, c.LargeMS, other.LargeMS))
		}
	}
	if faults != nil {
		return fmt.Errorf("lab: growth: vigil: %s", strings.Join(faults, "; "))
	}
	return nil
}
