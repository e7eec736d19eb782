package matrix

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/lab"
)

// pictureStyle is the style of a picture in a file of its own. A page has its own styles for the same classes, for a
// light and a dark background.
const pictureStyle = `<style>
.pic text{font:12px system-ui,sans-serif;fill:#1f2328}.pic .dim{fill:#656d76}.pic .grid{stroke:#d8dee4}
.pic .fault{fill:#bf8700;fill-opacity:.14}.pic .blank{fill:#fff}.pic .track{fill:#2da44e;fill-opacity:.35}.pic .deaf{fill:#cf222e}.pic .aware{fill:#cf222e;fill-opacity:.28}
.pic .mark{fill:#0969da;stroke:#fff}
@media (prefers-color-scheme:dark){.pic .blank{fill:#0d1117}.pic text{fill:#e6edf3}.pic .dim{fill:#8d96a0}.pic .grid{stroke:#30363d}.pic .deaf,.pic .aware{fill:#f85149}
.pic .mark{fill:#58a6ff;stroke:#0d1117}}
</style>`

// Sizes in pictures, in pixels.
const (
	fileWidth   = 760 // of a picture in a file of its own
	pageWidth   = 400 // of a picture in the page, which must fit on a phone
	margin      = 16  // at both sides, for the labels of the time axis
	labelHeight = 18  // a client's name and result, at the top of its row
	rowHeight   = 32
	axisHeight  = 26
)

// WriteSVG writes a picture with the time lines of all clients for the most important fault (see mainCells).
func WriteSVG(w io.Writer, found Findings) error {
	chosen := mainCells(found.Cells)
	if len(chosen) == 0 {
		return fmt.Errorf("lab: no picture: no broker of receiving clients was dead in this run; choose --fault power-off")
	}
	_, err := io.WriteString(w, timelinePicture(chosen, fileWidth, pictureStyle))
	if err != nil {
		return fmt.Errorf("lab: write picture: %w", err)
	}
	return nil
}

// mainCells returns the cells of the most important fault, one for each client. This is power-off if it was tried, and
// otherwise the first fault in which the broker was dead. If possible, the cells are those of the cluster.
func mainCells(cells []Cell) (chosen []Cell) {
	for _, fault := range append([]string{"power-off"}, FaultNames()...) {
		for _, broker := range []string{lab.NATSCluster, lab.NATSServer, lab.Vigil} {
			for _, c := range cells {
				suitable := c.Dead && c.Activity == Receiving && c.Run == 1
				if suitable && c.Fault == fault && c.Broker == broker {
					chosen = append(chosen, c)
				}
			}
			if len(chosen) > 0 {
				return chosen
			}
		}
	}
	return nil
}

// newPicture begins a picture with a label for screen readers.
func newPicture(width, height int, label, style string) *report.Drawing {
	p := report.NewDrawing(width, height, fmt.Sprintf(`class="pic" aria-label="%s"`, report.Escape(label)))
	p.Add("%s", style)
	return p
}

// drawLabel draws a client's name and result in the row whose top is at y.
func drawLabel(p *report.Drawing, width, y int, name, result string) {
	baseline := float64(y + labelHeight - 4)
	p.Text(margin, baseline, "", name)
	p.Text(float64(width-margin), baseline, `text-anchor="end"`, result)
}

// timelinePicture draws a row for each cell of one fault: when the client received nothing, when it detected the fault,
// and how many messages it missed.
func timelinePicture(cells []Cell, width int, style string) string {
	end := time.Duration(0)
	for _, c := range cells {
		end = max(end, time.Duration(c.FaultMS)*time.Millisecond+timeAfter, c.DeafTo)
	}
	start := -time.Second // the picture begins before the fault
	scale := float64(width-2*margin) / float64(end-start)
	x := func(d time.Duration) float64 { return margin + scale*float64(min(max(d, start), end)-start) }
	height := axisHeight + rowHeight*len(cells)
	first := cells[0]
	p := newPicture(width, height, fmt.Sprintf("%s at %s, %s: when each client detected it", first.Fault, first.Broker, first.Activity), style)
	p.Add(`<rect class="fault" x="%.1f" y="0" width="%.1f" height="%d"/>`,
		x(0), x(time.Duration(first.FaultMS)*time.Millisecond)-x(0), rowHeight*len(cells))
	for _, d := range ticks(end) {
		p.Add(`<line class="grid" x1="%.1f" x2="%.1f" y1="0" y2="%d"/>`, x(d), x(d), height-axisHeight+4)
		p.Text(x(d), float64(height-8), `class="dim" text-anchor="middle"`, fmt.Sprintf("%g s", d.Seconds()))
	}
	for k, c := range cells {
		drawLabel(p, width, k*rowHeight, c.Contender, c.caption())
		drawRow(p, c, k*rowHeight, start, end, x)
	}
	return p.End()
}

// drawRow draws the row of one client with its top at y.
func drawRow(p *report.Drawing, c Cell, y int, start, end time.Duration, x func(time.Duration) float64) {
	middle := y + labelHeight + 5
	p.Add(`<rect class="track" x="%.1f" y="%d" width="%.1f" height="8"/>`, x(start), middle-4, x(end)-x(start))
	if from, to, deaf := c.deafSpan(end); deaf { // a rectangle in the background's colour hides the track there
		p.Add(`<rect class="blank" x="%.1f" y="%d" width="%.1f" height="8"/>`, x(from), middle-4, x(to)-x(from))
		// Red until the client has detected the fault, and pale red afterwards.
		detected := to
		if c.DetectedMS != nil {
			detected = min(max(time.Duration(*c.DetectedMS)*time.Millisecond, from), to)
		}
		p.Add(`<rect class="deaf" x="%.1f" y="%d" width="%.1f" height="8"><title>no messages from %.2f s to %.2f s</title></rect>`,
			x(from), middle-4, x(detected)-x(from), from.Seconds(), to.Seconds())
		p.Add(`<rect class="aware" x="%.1f" y="%d" width="%.1f" height="8"/>`, x(detected), middle-4, x(to)-x(detected))
	}
	if c.DetectedMS != nil {
		at := x(time.Duration(*c.DetectedMS) * time.Millisecond)
		p.Add(`<path class="mark" d="M%.1f %d l6 6 l-6 6 l-6 -6 z"><title>%s</title></path>`, at, middle-6, report.Escape(c.Cause))
	}
}

// deafSpan returns the beginning and the end of the time in which the client received nothing. If the client did not receive
// again, the time lasts until pictureEnd. deaf is false if there was no such time.
func (c Cell) deafSpan(pictureEnd time.Duration) (from, to time.Duration, deaf bool) {
	if c.DeafMS == nil || *c.DeafMS == 0 {
		return 0, 0, false
	}
	if !c.Resumed {
		return c.DeafFrom, pictureEnd, true
	}
	return c.DeafFrom, c.DeafTo, true
}

// caption returns the text at the end of a row.
func (c Cell) caption() string {
	word := "not detected"
	switch {
	case c.DetectedMS != nil:
		word = rounded(time.Duration(*c.DetectedMS) * time.Millisecond)
	case !c.Dead:
		word = "quiet"
	}
	if c.Kept > 0 && c.FalseAlarms == 0 {
		word += ", kept"
	}
	if c.Missed > 0 {
		word += fmt.Sprintf(", missed %d", c.Missed)
	}
	return word
}

// ticks returns a few round times from 0 to end, for the labels of the time axis.
func ticks(end time.Duration) []time.Duration {
	step := time.Second
	for _, factor := range []time.Duration{2, 5, 10, 20, 30, 60, 120, 300} {
		if end/step > 8 {
			step = factor * time.Second
		}
	}
	var all []time.Duration
	for d := time.Duration(0); d <= end; d += step {
		all = append(all, d)
	}
	return all
}

// Constants of ecdfPicture. Its time axis is logarithmic, and ends with the longest fault.
const (
	ecdfRowHeight = 44
	ecdfFrom      = 0.1 // start of the axis, in seconds
)

// ecdfPicture draws the share of the silent faults that each client had detected after a given time. Such a curve is
// called an empirical cumulative distribution function (ECDF). Each client has its own row, because equal curves would
// cover each other. ecdfPicture returns "" if there was no silent fault.
func ecdfPicture(cells []Cell) string {
	var names []string
	to := 10 * ecdfFrom
	for _, name := range contendersIn(cells) {
		if _, all, end := silentTimes(cells, name); all > 0 {
			names = append(names, name)
			to = max(to, end.Seconds())
		}
	}
	if len(names) == 0 {
		return ""
	}
	x := func(s float64) float64 {
		s = min(max(s, ecdfFrom), to)
		return margin + (pageWidth-2*margin)*math.Log10(s/ecdfFrom)/math.Log10(to/ecdfFrom)
	}
	height := axisHeight + ecdfRowHeight*len(names)
	p := newPicture(pageWidth, height, "Share of silent faults detected over time", "")
	for _, s := range []float64{0.1, 0.2, 0.5, 1, 2, 5, 10, 30, 100, 300} {
		if s > to {
			break
		}
		p.Add(`<line class="grid" x1="%.1f" x2="%.1f" y1="%d" y2="%d"/>`, x(s), x(s), labelHeight, height-axisHeight+4)
		p.Text(x(s), float64(height-8), `class="dim" text-anchor="middle"`, fmt.Sprintf("%g s", s))
	}
	const curveHeight = ecdfRowHeight - labelHeight
	for k, name := range names {
		times, all, end := silentTimes(cells, name)
		top, right := k*ecdfRowHeight, x(end.Seconds())
		drawLabel(p, pageWidth, top, name, fmt.Sprintf("detected %d of %d", len(times), all))
		p.Add(`<rect class="all" x="%d" y="%d" width="%.1f" height="%d"/>`, margin, top+labelHeight, right-margin, curveHeight)
		// The curve has a step for each detected fault. In an SVG path, H is a horizontal line, and V and v are vertical ones.
		var steps strings.Builder
		for _, d := range times {
			fmt.Fprintf(&steps, "H%.1fv%.2f", x(d.Seconds()), -curveHeight/float64(all))
		}
		bottom := top + ecdfRowHeight
		p.Add(`<path class="share" d="M%d %d%sH%.1fV%dZ"/>`, margin, bottom, steps.String(), right, bottom)
	}
	return p.End()
}

// silentTimes returns the sorted detection times of a client for silent faults, the number of these faults, and how
// long they lasted.
func silentTimes(cells []Cell, name string) (times []time.Duration, all int, end time.Duration) {
	for _, c := range cells {
		k := kindNamed(c.Fault)
		if c.Contender != name || !k.dead || !k.silent {
			continue
		}
		all++
		end = max(end, time.Duration(c.FaultMS)*time.Millisecond)
		if c.DetectedMS != nil && c.ComputedText == "" {
			times = append(times, time.Duration(*c.DetectedMS)*time.Millisecond)
			end = max(end, times[len(times)-1])
		}
	}
	slices.Sort(times)
	return times, all, end
}
