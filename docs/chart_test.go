package docs

import (
	"encoding/xml"
	"regexp"
	"strings"
	"testing"

	"vigil/internal/testsupport/testenv"
)

// The README's alternative text and the table of measurements have the same counts as the chart.
func TestChartAgreesWithThePages(t *testing.T) {
	var chart struct {
		Title string `xml:"title"`
	}
	svg := readFile(t, "docs/power-loss.svg")
	testenv.Must(t, xml.Unmarshal([]byte(svg), &chart))
	if picture := "![" + chart.Title + "](docs/power-loss.svg)"; !strings.Contains(readFile(t, "README.md"), picture) {
		t.Errorf("README.md lacks this line:\n%s", picture)
	}
	counts := regexp.MustCompile(`>(\d+) missed`).FindAllStringSubmatch(svg, -1)
	if len(counts) == 0 {
		t.Fatal("the chart has no counts")
	}
	_, section, _ := strings.Cut(readFile(t, "docs/reference/measurements.md"), "### The host loses power")
	section, _, _ = strings.Cut(section, "\n#")
	for _, count := range counts {
		if !strings.Contains(section, "| "+count[1]+" |\n") {
			t.Errorf("docs/reference/measurements.md has no row with the chart's %s missed messages", count[1])
		}
	}
}
