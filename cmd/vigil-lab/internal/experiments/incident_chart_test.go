//go:build slow

package experiments

import (
	"encoding/xml"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

type parsedChart struct {
	Title string   `xml:"title"`
	Texts []string `xml:"text"`
	Bars  []struct {
		X     float64 `xml:"x,attr"`
		Y     float64 `xml:"y,attr"`
		Width float64 `xml:"width,attr"`
		Fill  string  `xml:"fill,attr"`
	} `xml:"rect"`
}

func parseChart(t *testing.T, svg string) (c parsedChart) {
	t.Helper()
	testenv.Must(t, xml.Unmarshal([]byte(svg), &c))
	return c
}

func TestChart(t *testing.T) {
	results := []Result{{Broker: lab.Vigil, Contender: "nats.go", Missed: 99}} // not shown
	for k, missed := range []int{16, 3, 2, 0, 20} {
		r := measure(&lab.ClientProcess{Trace: trace(time.Duration(missed)*time.Second, 2, 2+missed)}, false)
		r.Broker, r.Contender = lab.NATSServer, charts[lab.NATSServer].rows[k].contender
		results = append(results, r)
	}
	var out strings.Builder
	incident := Incident{Mode: fault.Proxied, Outage: 8 * time.Second} // 43 pixels a second
	testenv.Must(t, incident.WriteChart(&out, lab.NATSServer, results))
	c := parseChart(t, out.String())

	if want := "8 s after a server's power loss: nats.go as installed 11, nats.go with a PING every second 3, nats.go with guard.Option 2, nats.go with guard.Subscribe 0, Vigil's subscriber 11"; !strings.HasSuffix(c.Title, want) {
		t.Errorf("title %q, want %q", c.Title, want)
	}
	for _, want := range []string{"11 missed, back after 16.0 s", "11 missed, and still waiting", "3 missed", "2 missed", "0 missed", "8 s", "200 messages a second, three nats-servers, simulated by a proxy"} {
		if !slices.Contains(c.Texts, want) {
			t.Errorf("%q is not in %q", want, c.Texts)
		}
	}
	var gaps [][3]float64
	for _, bar := range c.Bars {
		if bar.Fill == missedColour && bar.Y < barsBottom {
			gaps = append(gaps, [3]float64{bar.X, bar.Y, bar.Width})
		}
	}
	if want := [][3]float64{{106, 34, 8 * 43}, {106, 82, 3 * 43}, {106, 130, 2 * 43}, {106, 226, 8 * 43}}; !slices.Equal(gaps, want) {
		t.Errorf("x, y and width of the gaps are %v, want %v", gaps, want)
	}
	if incident.WriteChart(io.Discard, lab.NATSServer, results[:2]) == nil {
		t.Error("no error although results are missing")
	}
}

// A stream on the failed host loses nothing, but the chart must show that its messages are late.
func TestChartOfVigilsBroker(t *testing.T) {
	var results []Result
	for _, row := range charts[lab.Vigil].rows {
		r := Result{Broker: lab.Vigil, Contender: row.contender, ResumedMS: new(int64(1900)), Missed: 7, Outage: 12 * time.Second}
		if row.contender == "vigil-replay" {
			r.ResumedMS, r.Missed = new(int64(12400)), 0
		}
		results = append(results, r)
	}
	var out strings.Builder
	testenv.Must(t, Incident{}.WriteChart(&out, lab.Vigil, results))
	c := parseChart(t, out.String())

	if want := "Vigil's subscriber 7, Vigil reading a stream 0"; !strings.HasSuffix(c.Title, want) {
		t.Errorf("title %q, want %q", c.Title, want)
	}
	for _, want := range []string{"0 missed, back after 12.4 s", "received late, when the host is back", "200 messages a second, Vigil's broker"} {
		if !slices.Contains(c.Texts, want) {
			t.Errorf("%q is not in %q", want, c.Texts)
		}
	}
}

func TestChartEscapesText(t *testing.T) {
	const label = `<a href="x"> & 100%d`
	c := chart{Drawing: report.NewDrawing(chartWidth, chartHeight, "")}
	c.drawRow(barsTop, label, Result{})
	if got := parseChart(t, c.End()).Texts[0]; got != label {
		t.Errorf("label %q, want %q", got, label)
	}
}

// Message 0 is from before the subscription, so it is not missed.
func TestGaps(t *testing.T) {
	tr := trace(time.Second, 0, 1)
	tr.Events = slices.DeleteFunc(tr.Events, func(e lab.Event) bool { return e.N == 3 || e.N == 4 || e.N == 7 })
	if got, want := gapsOf(tr), []period{{time.Second, 3 * time.Second}, {5 * time.Second, 6 * time.Second}}; !slices.Equal(got, want) {
		t.Errorf("gaps %v, want %v", got, want)
	}
}
