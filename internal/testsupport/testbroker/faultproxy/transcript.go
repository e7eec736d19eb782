package faultproxy

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"vigil/internal/wire"
)

const (
	// recordHead is how many of a connection's first operations are kept, and recordTail how many of
	// its last ones.
	recordHead = 32
	recordTail = 224
	briefLines = 8   // operations of an excerpt
	briefWidth = 100 // bytes of each operation in an excerpt
)

// transcript has the first and the last operations of a connection.
type transcript struct {
	head, tail []line
	omitted    int // number of lines that were dropped between head and tail
}

// line is a line of a transcript: an operation, or several equal ones in a row.
type line struct {
	at    time.Time // of the first one
	to    Direction
	kind  wire.Kind
	text  string
	times int // how often the operation was repeated in a row, at least 1
}

// add adds a line to the transcript. If l repeats the last line, only the count is increased.
func (t *transcript) add(l line) {
	last := t.tail
	if len(last) == 0 {
		last = t.head
	}
	if n := len(last); n > 0 && last[n-1].to == l.to && last[n-1].text == l.text {
		last[n-1].times++
		return
	}
	switch {
	case len(t.head) < recordHead:
		t.head = append(t.head, l)
	case len(t.tail) < recordTail:
		t.tail = append(t.tail, l)
	default:
		copy(t.tail, t.tail[1:])
		t.tail[recordTail-1] = l
		t.omitted++
	}
}

// text returns all lines. formatTime formats their times.
func (t *transcript) text(formatTime func(time.Time) string) string {
	var b strings.Builder
	writeLines(&b, t.head, maxOpText+len("…"), formatTime)
	if t.omitted > 0 {
		fmt.Fprintf(&b, "           … %d more\n", t.omitted)
	}
	writeLines(&b, t.tail, maxOpText+len("…"), formatTime)
	return b.String()
}

// excerpt returns the last operations except INFO and CONNECT, each shortened to briefWidth. formatTime
// formats their times.
func (t *transcript) excerpt(formatTime func(time.Time) string) string {
	last := slices.DeleteFunc(slices.Concat(t.head, t.tail), func(l line) bool { return l.kind == wire.Info || l.kind == wire.Connect })
	last = last[max(0, len(last)-briefLines):]
	if len(last) == 0 {
		return "           nothing\n"
	}
	var b strings.Builder
	writeLines(&b, last, briefWidth, formatTime)
	return b.String()
}

// writeLines writes operations, each with at most width bytes.
func writeLines(b *strings.Builder, lines []line, width int, formatTime func(time.Time) string) {
	for _, l := range lines {
		arrow := "<" // to the client
		if l.to == ToBroker {
			arrow = ">"
		}
		fmt.Fprintf(b, "%s  %s %s", formatTime(l.at), arrow, clipTo(l.text, width))
		if l.times > 1 {
			fmt.Fprintf(b, "  (%d times)", l.times)
		}
		b.WriteByte('\n')
	}
}
