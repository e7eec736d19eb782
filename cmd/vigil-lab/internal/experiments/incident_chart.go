package experiments

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

type chartRow struct{ contender, label string }

// charts has the chart of each broker: a name for its servers, and its clients from the top.
var charts = map[string]struct {
	servers string
	rows    []chartRow
}{
	lab.NATSServer: {"three nats-servers", []chartRow{
		{"nats.go", "nats.go as installed"},
		{"nats.go-1s", "nats.go with a PING every second"},
		{"nats.go-guarded", "nats.go with guard.Option"},
		{lab.GuardedRedundantName, "nats.go with guard.Subscribe"},
		{"vigil", "Vigil's subscriber"},
	}},
	lab.Vigil: {"Vigil's broker", []chartRow{
		{"nats.go", "nats.go as installed"},
		{"nats.go-1s", "nats.go with a PING every second"},
		{"nats.go-guarded", "nats.go with guard.Option"},
		{"vigil", "Vigil's subscriber"},
		{"vigil-replay", "Vigil reading a stream"},
	}},
}

// The layout of the chart, in pixels. Each bar has its texts above it, so that the chart is narrow enough for a phone.
const (
	chartWidth, chartHeight = 470, 346
	barsLeft, barsRight     = 20.0, 450.0
	barsTop, barsBottom     = 34.0, 250.0
	barHeight, rowHeight    = 20.0, 48.0
	textOffset              = 15.0 // from the top of a bar to the baseline of its text
	legendTop               = 296.0
)

// The colours of the bars also differ in brightness, for readers who cannot distinguish hues.
const (
	receivedColour = "#2b7bba"
	lateColour     = "#86b8de"
	missedColour   = "#f8d3cd"
	faultColour    = "#b3261e"
	smallText      = `font-size="13" fill="#555"`
)

// chart draws on an axis of time, on which the power loss is at 0.
type chart struct {
	*report.Drawing
	axis period
}

// WriteChart draws the results of [Incident.Run] as SVG: which messages the clients of one broker have missed.
// The title has the same numbers, so it can serve as the picture's alternative text.
func (i Incident) WriteChart(w io.Writer, broker string, results []Result) error {
	i = i.withDefaults()
	rows := charts[broker].rows
	var shown []Result
	var counts []string
	for _, row := range rows {
		k := slices.IndexFunc(results, func(r Result) bool { return r.Broker == broker && r.Contender == row.contender })
		if k < 0 {
			return fmt.Errorf("lab: chart: there is no result of %s", row.contender)
		}
		shown = append(shown, results[k])
		counts = append(counts, fmt.Sprintf("%s %d", row.label, results[k].Missed))
	}
	title := fmt.Sprintf("Missed messages in the %g s after a server's power loss: %s", i.Outage.Seconds(), strings.Join(counts, ", "))

	attributes := fmt.Sprintf(`width="%d" height="%d" font-family="sans-serif" font-size="15" fill="#1f2328"`, chartWidth, chartHeight)
	c := chart{report.NewDrawing(chartWidth, chartHeight, attributes), period{-i.Healthy, i.Outage}}
	c.Add("<title>%s</title>", report.Escape(title))
	c.Add(`<rect width="%d" height="%d" rx="6" fill="#fff"/>`, chartWidth, chartHeight) // the page may be dark
	for k, r := range shown {
		c.drawRow(barsTop+float64(k)*rowHeight, rows[k].label, r)
	}
	c.drawAxis()
	c.drawLegend(i, charts[broker].servers)
	_, err := io.WriteString(w, c.End())
	return err
}

// x returns the position of a time. A time outside the axis is at its nearest end.
func (c chart) x(t time.Duration) float64 {
	share := float64(t-c.axis.from) / float64(c.axis.to-c.axis.from)
	return barsLeft + min(max(share, 0), 1)*(barsRight-barsLeft)
}

func (c chart) drawBar(left, right, top float64, colour string) {
	c.Add(`<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="%s" shape-rendering="crispEdges"/>`, left, top, right-left, barHeight, colour)
}

func (c chart) drawRow(top float64, label string, r Result) {
	const aboveBar = 6
	c.Text(barsLeft, top-aboveBar, "", label)
	c.drawBar(barsLeft, barsRight, top, receivedColour)
	for _, gap := range r.gaps {
		left := c.x(gap.from)
		c.drawBar(left, max(c.x(gap.to), left+1), top, missedColour) // even a single message is visible
	}
	count, style := fmt.Sprintf("%d missed", r.Missed), ""
	switch {
	case r.Missed == 0 && r.ResumedMS != nil && !r.resumedInOutage(): // a stream on the failed host
		c.drawBar(c.x(0), barsRight, top, lateColour)
		c.Text((c.x(0)+barsRight)/2, top+textOffset, `text-anchor="middle" font-size="13"`, "received late, when the host is back")
		count, style = count+", back after "+formatSeconds(*r.ResumedMS), `font-weight="bold"`
	case r.Missed == 0:
		style = `font-weight="bold"`
	case r.ResumedMS == nil:
		count += ", and still waiting"
	case !r.resumedInOutage():
		count += ", back after " + formatSeconds(*r.ResumedMS)
	}
	c.Text(barsRight, top-aboveBar, strings.TrimSpace(`text-anchor="end" `+style), count)
	c.Add(`<path d="M%.1f %.1fv%.1f" stroke="%s" stroke-width="2"/>`, c.x(0), top, barHeight, faultColour)
}

func (c chart) drawAxis() {
	c.Text(c.x(0)-10, barsBottom+2*textOffset, `font-size="13" fill="`+faultColour+`"`, "the server loses power")
	const steps = 6
	step := max(time.Second, (c.axis.to / steps).Round(time.Second))
	for t := time.Duration(0); t <= c.axis.to; t += step {
		c.Text(c.x(t), barsBottom+textOffset, `text-anchor="middle" `+smallText, fmt.Sprintf("%g s", t.Seconds()))
	}
}

func (c chart) drawLegend(i Incident, servers string) {
	left := barsLeft
	for _, key := range []struct{ colour, text string }{{receivedColour, "received"}, {missedColour, "missed"}} {
		c.drawBar(left, left+barHeight, legendTop, key.colour)
		c.Text(left+barHeight+6, legendTop+textOffset, smallText, key.text)
		left += 100
	}
	about := fmt.Sprintf("%d messages a second, %s", time.Second/i.Interval, servers)
	if i.Mode == fault.Proxied {
		about += ", simulated by a proxy"
	}
	c.Text(barsLeft, legendTop+barHeight+textOffset+3, smallText, about)
}
