package bench

import (
	"fmt"
	"io"

	"vigil/cmd/vigil-lab/internal/report"
)

// Sizes in the chart, in pixels.
const (
	svgWidth   = 920
	svgMargin  = 24
	svgName    = 190 // width of the column with the scenarios' names
	svgBroker  = 96  // width of the column with the contenders' names
	svgValue   = 170 // space for the values after the longest bar
	svgBar     = 16  // height of a bar
	svgRow     = 21  // distance from bar to bar
	svgGap     = 16  // space between scenarios
	svgHead    = 88  // space above the first scenario
	svgFoot    = 34
	svgBarLeft = svgMargin + svgName + svgBroker
	svgLongest = svgWidth - svgMargin - svgValue - svgBarLeft
)

// svgColours are the colours of the contenders, in their order. They can be distinguished in greyscale, too.
var svgColours = []string{"#0b6e69", "#e39a3b", "#b5473c", "#a7adb5"}

// bars has the bars of one scenario.
type bars struct {
	name, unit string
	results    []Result
	values     []*Summary // the value of each result that the chart shows
	ratio      *float64   // advantage of the first contender, or nil
}

// WriteSVG draws the results as a bar chart. It shows the CPU time per delivery, or, in scenarios that measure it, the
// memory per connection. Each scenario has its own scale.
func WriteSVG(w io.Writer, b Bench, results []Result, ratios []Ratio) error {
	groups := chart(results, ratios)
	height := svgHead + svgFoot
	for _, g := range groups {
		height += svgGap + svgRow*len(g.values)
	}
	d := report.NewDrawing(svgWidth, height,
		fmt.Sprintf(`width="%d" height="%d" font-family="system-ui, sans-serif" font-size="13" fill="#1d2327"`, svgWidth, height))
	d.Add("<title>What a message costs each broker</title>")
	d.Add(`<rect width="%d" height="%d" fill="#ffffff"/>`, svgWidth, height)
	d.Text(svgMargin, 36, `font-size="20" font-weight="600"`, "What a message costs each broker")
	d.Text(svgMargin, 58, `fill="#57606a"`,
		"Broker CPU time per delivery, or memory per connection; shorter is better.")
	d.Text(svgMargin, 76, `fill="#57606a"`,
		fmt.Sprintf("Each scenario has its own scale. The factor is %s's advantage over %s.", b.Contenders[0].Name, b.Contenders[1].Name))
	y := float64(svgHead)
	for _, g := range groups {
		y = g.draw(d, b, y+svgGap)
	}
	d.Text(svgMargin, float64(height-12), `fill="#57606a" font-size="11"`, "Medians; the thin lines show minimum and maximum of the rounds.")
	if _, err := io.WriteString(w, d.End()); err != nil {
		return fmt.Errorf("bench: write chart: %w", err)
	}
	return nil
}

// chart groups the results by scenario, and chooses the value to draw.
func chart(results []Result, ratios []Ratio) []bars {
	var groups []bars
	for _, r := range results {
		value, unit := r.CPU, "µs"
		if r.Each != nil {
			value, unit = r.Each, "KiB"
		}
		if value == nil || r.Err != nil {
			continue
		}
		if last := len(groups) - 1; last < 0 || groups[last].name != r.Scenario.Name {
			groups = append(groups, bars{name: r.Scenario.Name, unit: unit})
		}
		g := &groups[len(groups)-1]
		g.results, g.values = append(g.results, r), append(g.values, value)
	}
	for i := range groups {
		for _, ratio := range ratios {
			if ratio.Scenario == groups[i].name && ratio.Of == groups[i].results[0].Broker {
				groups[i].ratio = ratio.CPU
				if groups[i].unit == "KiB" {
					groups[i].ratio = ratio.Memory
				}
			}
		}
	}
	return groups
}

// draw draws a scenario with its top at y, and returns the y of its bottom.
func (g bars) draw(d *report.Drawing, b Bench, y float64) float64 {
	highest := 0.0 // its bar has the length svgLongest
	for _, f := range g.values {
		highest = max(highest, f.Max)
	}
	d.Text(svgMargin, y+12, `font-weight="600"`, g.name)
	for i, f := range g.values {
		broker := g.results[i].Broker
		d.Text(svgBarLeft-8, y+12, `text-anchor="end"`, broker)
		x := func(v float64) float64 { return svgBarLeft + v/max(highest, 1e-12)*svgLongest }
		d.Add(`<rect x="%d" y="%g" width="%.1f" height="%d" rx="2" fill="%s"/>`,
			svgBarLeft, y, max(x(f.Median)-svgBarLeft, 1), svgBar, b.colour(broker))
		d.Add(`<path d="M%.1f %gH%.1f" stroke="#1d2327" stroke-width="1"/>`, x(f.Min), y+svgBar/2, x(f.Max))
		text := short(f.Median) + " " + g.unit
		if i == 0 && g.ratio != nil {
			text += "  (" + short(*g.ratio) + "×)"
		}
		d.Text(x(max(f.Median, f.Max))+8, y+12, "", text)
		y += svgRow
	}
	return y
}

// colour returns the colour of a contender.
func (b Bench) colour(broker string) string {
	for i, c := range b.Contenders {
		if c.Name == broker {
			return svgColours[i%len(svgColours)]
		}
	}
	return svgColours[len(svgColours)-1]
}
