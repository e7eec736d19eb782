//go:build slow

package loadbalancer_test

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// column has the results of a scenario, by run and client.
type column [][]result

// cell returns the medians for the client with index i.
func (c column) cell(i int) string {
	if len(c) == 0 {
		return "not run"
	}
	var missed []int
	var gaps []time.Duration
	for _, run := range c {
		missed = append(missed, run[i].missed)
		gaps = append(gaps, run[i].gap)
	}
	slices.Sort(missed)
	slices.Sort(gaps)
	middle := len(c) / 2
	return result{missed: missed[middle], gap: gaps[middle], isStale: c[0][i].isStale}.String()
}

func (r result) String() string {
	if r.isStale {
		return "all"
	}
	return fmt.Sprintf("%d (%.1f s)", r.missed, r.gap.Seconds())
}

// table returns Markdown, with a row for each client.
func table(columns []column) string {
	var b strings.Builder
	b.WriteString("missed messages (longest gap)\n| subscriber |")
	for _, s := range scenarios {
		fmt.Fprintf(&b, " %v |", s)
	}
	b.WriteString("\n|---|" + strings.Repeat("---|", len(scenarios)))
	for i, client := range clients {
		fmt.Fprintf(&b, "\n| %v |", client)
		for _, c := range columns {
			fmt.Fprintf(&b, " %s |", c.cell(i))
		}
	}
	return b.String()
}
