package report

import (
	"bytes"
	"encoding/xml"
	"fmt"
)

// Drawing builds an SVG drawing. Create it with [NewDrawing], add elements, and call End.
type Drawing struct{ svg bytes.Buffer }

// NewDrawing starts a drawing of a size in pixels. attributes are added to its root element.
func NewDrawing(width, height int, attributes string) *Drawing {
	d := &Drawing{}
	d.Add(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" role="img" %s>`, width, height, attributes)
	return d
}

// Add adds elements, formatted like fmt.Sprintf. Use [Escape] for text in them.
func (d *Drawing) Add(format string, args ...any) { fmt.Fprintf(&d.svg, format+"\n", args...) }

// Text adds text at a position in pixels. attributes are added to the element, such as `class="dim"`.
func (d *Drawing) Text(x, y float64, attributes, text string) {
	d.Add(`<text x="%.1f" y="%.1f" %s>%s</text>`, x, y, attributes, Escape(text))
}

// End ends the drawing and returns it.
func (d *Drawing) End() string {
	d.Add("</svg>")
	return d.svg.String()
}

// Escape escapes text for use in a drawing.
func Escape(text string) string {
	var b bytes.Buffer
	_ = xml.EscapeText(&b, []byte(text)) // a bytes.Buffer returns no errors
	return b.String()
}
