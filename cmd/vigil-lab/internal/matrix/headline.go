package matrix

import (
	"fmt"
	"strings"
	"time"
)

// headline sums up the matrix in one sentence, such as "nats.go would miss messages for 360 s when its broker's host loses
// power."
type headline struct {
	Number        string // "360 s"
	Sentence      string // the whole sentence, with Number in it
	VigilSentence string // a sentence with Vigil's result for the same fault, or ""
}

// nbsp keeps a number and its unit on one line.
const nbsp = "\u00a0"

// headlineOf returns the headline: how long one client would miss messages in the worst case. headlineClient chooses the
// client. Only silent faults count, because clients detect a FIN or RST at once.
func headlineOf(cells []Cell) headline {
	all := summarise(cells)
	name := headlineClient(cells)
	worst, found := worstOf(all, name, func(summary) bool { return true }) // all faults
	if !found {
		return headline{Number: "–", Sentence: "No broker was dead in this run."}
	}
	h := headline{Number: worst.headlineText()}
	h.Sentence = fmt.Sprintf("%s would miss messages for %s when %s.", name, h.Number, kindNamed(worst.Fault).when)
	same := func(s summary) bool {
		return s.Fault == worst.Fault && s.Broker == worst.Broker && s.Activity == worst.Activity
	}
	if ours, found := worstOf(all, "vigil", same); found && name != "vigil" {
		h.VigilSentence = fmt.Sprintf("Vigil detected it after %s.", ours.headlineText())
	}
	return h
}

// headlineClient returns the client for the headline. It prefers, in this order, the user's program, nats.go with the user's
// settings, and nats.go. If none of these took part, it returns the first client.
func headlineClient(cells []Cell) string {
	names := contendersIn(cells)
	for _, matches := range []func(string) bool{
		func(name string) bool { return strings.HasPrefix(name, "program") },
		func(name string) bool { return strings.HasPrefix(name, "nats.go:") },
		func(name string) bool { return name == "nats.go" },
	} {
		for _, name := range names {
			if matches(name) {
				return name
			}
		}
	}
	if len(names) == 0 {
		return ""
	}
	return names[0]
}

// worstOf returns the summary with the longest detection time of the named client. It considers only silent faults for
// which filter returns true.
func worstOf(all []summary, name string, filter func(summary) bool) (worst summary, found bool) {
	for _, s := range all {
		k := kindNamed(s.Fault)
		if s.Contender != name || !k.dead || !k.silent || !filter(s) {
			continue
		}
		if !found || s.detectionTime() > worst.detectionTime() {
			worst, found = s, true
		}
	}
	return worst, found
}

// neverDetected is the detection time of a client that never detects the fault.
const neverDetected = time.Duration(1<<63 - 1)

// detectionTime returns the longest detection time of all repeats. If the client did not detect the fault in one of them,
// detectionTime returns the time that was computed from the client's settings. If there is no such time either, it returns
// the length of the fault: the detection takes at least that long.
func (s summary) detectionTime() time.Duration {
	switch {
	case len(s.detected) == len(s.cells):
		return s.detected[len(s.detected)-1]
	case s.ComputedMS != nil:
		return time.Duration(*s.ComputedMS) * time.Millisecond
	case s.ComputedText == "never":
		return neverDetected
	}
	return time.Duration(s.FaultMS) * time.Millisecond
}

// headlineText returns detectionTime as text, such as "1.8 s" or "more than 21 s".
func (s summary) headlineText() string {
	switch {
	case len(s.detected) == len(s.cells):
		return strings.ReplaceAll(rounded(s.detectionTime()), " ", nbsp)
	case s.ComputedMS != nil:
		return "up to " + strings.ReplaceAll(wholeSeconds(s.detectionTime()), " ", nbsp) + ", computed from its settings,"
	case s.ComputedText == "never":
		return "an unlimited time"
	}
	return "more than " + strings.ReplaceAll(wholeSeconds(s.detectionTime()), " ", nbsp)
}
