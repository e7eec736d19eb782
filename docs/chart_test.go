package docs

import (
	"encoding/xml"
	"path"
	"regexp"
	"strings"
	"testing"

	"vigil/internal/testenv"
)

var missedCount = regexp.MustCompile(`>(\d+) missed`)

// The alternative text of each chart, and its table of measurements, have the same counts as the chart.
func TestChartsAgreeWithThePages(t *testing.T) {
	const measurements = "docs/reference/measurements.md"
	for _, c := range []struct{ page, link, tablePage, tableStart string }{
		{"README.md", "docs/power-loss-cluster.svg", measurements, "| subscriber in a cluster |"},
		{"docs/dev/LAB.md", "../power-loss.svg", "docs/dev/LAB.md", "| subscriber at Vigil's broker |"},
	} {
		var chart struct {
			Title string `xml:"title"`
		}
		svg := readFile(t, path.Join(path.Dir(c.page), c.link))
		testenv.Must(t, xml.Unmarshal([]byte(svg), &chart))
		if picture := "![" + chart.Title + "](" + c.link + ")"; !strings.Contains(readFile(t, c.page), picture) {
			t.Errorf("%s lacks this line:\n%s", c.page, picture)
		}
		counts := missedCount.FindAllStringSubmatch(svg, -1)
		if len(counts) == 0 {
			t.Fatalf("%s has no counts", c.link)
		}
		_, table, _ := strings.Cut(readFile(t, c.tablePage), c.tableStart)
		table, _, _ = strings.Cut(table, "\n\n")
		for _, count := range counts {
			if !strings.Contains(table+"\n", "| "+count[1]+" |\n") {
				t.Errorf("%s has no row with the %s missed messages of %s", c.tablePage, count[1], c.link)
			}
		}
	}
}
