package faultproxy

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"vigil/internal/protocol/wire"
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
	omitted    int    // number of lines that were dropped between head and tail
	brief      []line // for excerpt
}

// line is a line of a transcript: an operation, or several equal ones in a row.
type line struct {
	at    time.Time // of the first one
	to    Direction
	kind  wire.Kind
	text  string
	times int // how often the operation was repeated in a row, at least 1
}

// repeats reports whether l is the same operation as the last of lines.
func (l line) repeats(lines []line) bool {
	n := len(lines)
	return n > 0 && lines[n-1].to == l.to && lines[n-1].text == l.text
}

func (l line) isHeartbeat() bool { return l.kind == wire.Ping || l.kind == wire.Pong }

// add adds a line to the transcript. If l repeats the last line, only the count is increased.
func (t *transcript) add(l line) {
	t.addToBrief(l)
	last := t.tail
	if len(last) == 0 {
		last = t.head
	}
	if l.repeats(last) {
		last[len(last)-1].times++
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

// addToBrief keeps the last operations except INFO and CONNECT. It drops PINGs and PONGs first, because they would soon
// replace all others. The last two lines always stay: they show whether the heartbeat works.
func (t *transcript) addToBrief(l line) {
	switch {
	case l.kind == wire.Info, l.kind == wire.Connect:
	case l.repeats(t.brief):
		t.brief[len(t.brief)-1].times++
	default:
		t.brief = append(t.brief, l)
	}
	if len(t.brief) > briefLines {
		i := max(0, slices.IndexFunc(t.brief[:len(t.brief)-2], line.isHeartbeat))
		t.brief = slices.Delete(t.brief, i, i+1)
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

// excerpt returns the last operations, each shortened to briefWidth. formatTime formats their times.
func (t *transcript) excerpt(formatTime func(time.Time) string) string {
	if len(t.brief) == 0 {
		return "           nothing\n"
	}
	var b strings.Builder
	writeLines(&b, t.brief, briefWidth, formatTime)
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
