package detectorsim

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"vigil/cmd/vigil-lab/internal/report"
)

// The layout of the chart. Sizes are in pixels.
const (
	svgMargin  = 24
	svgHead    = 118 // height above the panels
	svgFoot    = 44  // height below the panels
	svgColumns = 3   // panels in a row
	svgPanel   = 320 // width of a panel
	svgRow     = 300 // height of a panel
	svgLeft    = 44  // left part of a panel, for the axis
	svgTop     = 34  // top of a panel, for its name
	svgPlot    = 250 // width of the plot
	svgTall    = 200 // height of the plot, without the row "none"
	svgNone    = 28  // height of the row "none", for detectors without a false alarm
)

// The ranges of the axes.
const (
	svgSoonest, svgLatest = 0.9, 6.0   // x: the detection time, in seconds
	svgOften, svgRare     = 1.0, 30.01 // y: the time between two mistakes, from 1 second to 30.01 days
)

// svgColours has the colour of each family, first for a white, then for a black background.
var svgColours = [][2]string{
	{"#0b6e69", "#4fd1c5"}, {"#7a8794", "#8b98a5"}, {"#b5473c", "#f28b7d"},
	{"#b26a00", "#e9a23b"}, {"#3f5fb0", "#8ea8f0"}, {"#8a3f94", "#d494de"},
}

// svgMarks has an SVG path for the points of each family.
var svgMarks = []string{"M-4 0a4 4 0 1 0 8 0a4 4 0 1 0-8 0", "M-3 0a3 3 0 1 0 6 0a3 3 0 1 0-6 0", "M-3-3h6v6h-6z",
	"M0-4L4 3H-4z", "M0-4L4 0L0 4L-4 0z", "M0 4L4-3H-4z"}

// Panels returns the models of the default chart, one for each panel.
func Panels() []Model {
	var panels []Model
	for _, name := range []string{"datagram-1%", "datagram-10%", "loss-bursts", "stream-1%", "stream-10%", "peer-pauses"} {
		m, _ := FindModel(name)
		panels = append(panels, m)
	}
	return panels
}

// WriteSVG draws a chart with a panel for each model. A point shows the detection time (x) and the time
// between two mistakes (y) of a detector. All detectors send heartbeats at the same rate. Points further up
// and to the left are better.
func WriteSVG(w io.Writer, frontiers []Frontier, length Length) error {
	families := Families()
	panels := (len(frontiers) + len(families) - 1) / len(families)
	columns := min(svgColumns, max(1, panels))
	width := 2*svgMargin + svgColumns*svgPanel
	height := svgHead + (panels+columns-1)/columns*svgRow + svgFoot
	d := report.NewDrawing(width, height,
		fmt.Sprintf(`width="%d" height="%d" font-family="system-ui, sans-serif" font-size="12"`, width, height))
	d.Add("<title>Failure detectors: mistakes against detection time, at an equal rate of heartbeats</title>")
	drawStyle(d)
	d.Add(`<rect class="paper" width="%d" height="%d"/>`, width, height)
	d.Text(svgMargin, 34, `class="ink" font-size="20" font-weight="600"`, "How rare false alarms are, and how soon a dead peer is detected")
	d.Text(svgMargin, 56, `class="dim"`, "Mean time between two false alarms and detection time (99 of 100), at one heartbeat per second.")
	d.Text(svgMargin, 72, `class="dim"`, "Points further up and to the left are better.")
	drawLegend(d, families)
	for i := range panels {
		x, y := svgMargin+i%columns*svgPanel, svgHead+i/columns*svgRow
		drawPanel(d, x, y, frontiers[i*len(families):(i+1)*len(families)])
	}
	d.Text(svgMargin, float64(height-16), `class="dim" font-size="11"`,
		fmt.Sprintf("Simulated: %g days and %d dead peers for each point. “none”: no false alarm in that time.", length.Days, length.Kills))
	if _, err := io.WriteString(w, d.End()); err != nil {
		return fmt.Errorf("detectorsim: write chart: %w", err)
	}
	return nil
}

// drawStyle adds colours for light and dark mode.
func drawStyle(d *report.Drawing) {
	d.Add("<style>\n.paper{fill:#fff}.ink{fill:#1d2327}.dim{fill:#57606a}.grid{stroke:#e4e8ec;fill:none}.band{fill:#f1f5f4}")
	for i, c := range svgColours {
		d.Add(".l%d{stroke:%s;fill:none}.m%d{fill:%s}", i, c[0], i, c[0])
	}
	d.Add("@media(prefers-color-scheme:dark){.paper{fill:#14181c}.ink{fill:#e8ecef}.dim{fill:#9aa5af}.grid{stroke:#2b333a}.band{fill:#1a2224}")
	for i, c := range svgColours {
		d.Add(".l%d{stroke:%s}.m%d{fill:%s}", i, c[1], i, c[1])
	}
	d.Add("}\n</style>")
}

func drawLegend(d *report.Drawing, families []Family) {
	x := svgMargin
	for i, f := range families {
		d.Add(`<path class="l%d" d="M%d 94h22" stroke-width="%s"/><path class="m%d" transform="translate(%d 94)" d="%s"/>`,
			i, x, strokeOf(i), i, x+11, svgMarks[i])
		d.Text(float64(x+28), 98, `class="ink"`, f.Name)
		x += 44 + 7*len(f.Name)
	}
}

// strokeOf returns the width of a family's line. The default detector has a wider one.
func strokeOf(family int) string {
	if family == 0 {
		return "2.5"
	}
	return "1.3"
}

// xOf and yOf return the coordinates of a point in the plot.
func xOf(detection time.Duration) float64 {
	return (detection.Seconds() - svgSoonest) / (svgLatest - svgSoonest) * svgPlot
}

func yOf(recurrence time.Duration) float64 {
	rare := math.Log(svgRare * 24 * 3600 / svgOften)
	return svgNone + svgTall*(1-math.Log(max(recurrence.Seconds(), svgOften)/svgOften)/rare)
}

func drawPanel(d *report.Drawing, x, y int, frontiers []Frontier) {
	d.Add(`<g transform="translate(%d %d)">`, x+svgLeft, y+svgTop)
	d.Text(0, -12, `class="ink" font-weight="600"`, frontiers[0].Model.Name)
	d.Add(`<rect class="band" width="%d" height="%d"/>`, svgPlot, svgNone)
	d.Text(-6, svgNone/2+4, `class="dim" text-anchor="end" font-size="11"`, "none")
	for _, tick := range []struct {
		at   time.Duration
		name string
	}{{time.Second, "1 s"}, {time.Minute, "1 min"}, {time.Hour, "1 h"}, {day, "1 d"}, {30 * day, "30 d"}} {
		tickY := yOf(tick.at)
		d.Add(`<path class="grid" d="M0 %.1fh%d"/>`, tickY, svgPlot)
		d.Text(-6, tickY+4, `class="dim" text-anchor="end" font-size="11"`, tick.name)
	}
	for s := 1; s <= int(svgLatest); s++ {
		tickX := xOf(time.Duration(s) * time.Second)
		d.Add(`<path class="grid" d="M%.1f 0v%d"/>`, tickX, svgNone+svgTall)
		d.Text(tickX, svgNone+svgTall+16, `class="dim" text-anchor="middle" font-size="11"`, fmt.Sprintf("%d s", s))
	}
	for i, frontier := range slices.Backward(frontiers) { // the default is drawn last, on top
		drawLine(d, i, frontier)
	}
	d.Add("</g>")
}

// drawLine draws the points of a family that are in the plot.
func drawLine(d *report.Drawing, family int, f Frontier) {
	var line string
	var marks []string // drawn on top of the line
	for _, p := range f.Points {
		x := xOf(p.Detection.P99)
		if x < 0 || x > svgPlot {
			continue
		}
		y := float64(svgNone) / 2
		if p.Mistakes > 0 {
			y = yOf(p.Recurrence())
		}
		command := "L"
		if line == "" {
			command = "M"
		}
		line += fmt.Sprintf("%s%.1f %.1f", command, x, y)
		marks = append(marks, fmt.Sprintf(`<path class="m%d" transform="translate(%.1f %.1f)" d="%s"/>`, family, x, y, svgMarks[family]))
	}
	d.Add(`<path class="l%d" stroke-width="%s" d="%s"/>`, family, strokeOf(family), line)
	d.Add("%s", strings.Join(marks, "\n"))
}
