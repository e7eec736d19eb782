package doctor

//vigil:pure

import (
	"cmp"
	"maps"
	"slices"

	subjects "vigil/internal/protocol/subject"
)

// This file finds the streams that have the messages of a subject.

// holder is a stream that has the messages, or may have them.
type holder struct {
	stream  *Stream
	subject string // of the messages in the stream
	origin  string // the stream from which it copies them; "" if it gets them from the publishers
	path    holderPath
}

// holderPath is the way in which the subject gets into a stream.
type holderPath int

const (
	published holderPath = iota // the doctor can follow it from the publishers
	renamed                     // a transform gives this subject to other messages
	farCopy                     // the stream copies one in another domain or account, whose subjects are unknown
)

// findHolders returns the streams that store the messages, then those that copy them, and then the others. targets has the
// subjects of the messages, by account.
func findHolders(streams []*Stream, targets map[string][]string) (holders []holder) {
	found, exists := make(map[streamKey]bool), make(map[streamKey]bool)
	add := func(h holder) {
		if h.subject == "" || found[h.stream.key()] {
			return
		}
		if t := h.stream.Config.Transform; t != nil && h.path != renamed {
			h.subject = cmp.Or(t.apply(h.subject), h.subject)
		}
		found[h.stream.key()] = true
		holders = append(holders, h)
	}
	for _, s := range streams {
		exists[s.key()] = true
		for _, subject := range targets[s.Account] {
			if slices.ContainsFunc(s.Config.Subjects, func(p string) bool { return subjects.Overlap(p, subject) }) {
				add(holder{stream: s, subject: subject})
			}
		}
	}
	for i := 0; i < len(holders); i++ { // holders grows
		h := holders[i]
		for _, s := range streams {
			for _, o := range origins(s.Config.Mirror, s.Config.Sources) {
				if h.stream.key() == (streamKey{s.Account, o.Name}) { // a stream does not report its domain, so the name decides
					add(holder{stream: s, subject: o.copies(h.subject), origin: o.Name})
				}
			}
		}
	}
	for _, s := range streams {
		for _, subject := range targets[s.Account] {
			if s.renamesTo(subject) {
				add(holder{stream: s, subject: subject, path: renamed})
			}
			for _, o := range origins(s.Config.Mirror, s.Config.Sources) {
				if isSeen := o.Name != s.name() && exists[streamKey{s.Account, o.Name}]; o.External != nil && !isSeen {
					add(holder{stream: s, subject: o.copies(subject), origin: o.Name, path: farCopy})
				}
			}
		}
	}
	return holders
}

// renamesTo reports whether a transform of s makes subject. One that can make any subject does not count.
func (s *Stream) renamesTo(subject string) bool {
	makesIt := func(t transform) bool { return t.To != "" && overlapLiterally(t.apply(cmp.Or(t.From, ">")), subject) }
	if t := s.Config.Transform; t != nil && makesIt(*t) {
		return true
	}
	return slices.ContainsFunc(origins(s.Config.Mirror, s.Config.Sources), func(o origin) bool { return slices.ContainsFunc(o.Transforms, makesIt) })
}

// hasSubject reports whether the stream belongs in a report about the subject. Without a path from the publishers, it
// needs a consumer for that subject.
func (h holder) hasSubject(consumers map[string]reportedConsumer) bool {
	if h.path == published {
		return true
	}
	for _, c := range consumers {
		provesSubject := len(c.filters()) > 0 && (c.Pending > 0 || !c.Delivered.Time.IsZero())
		if c.reads(h.subject) && (h.path == renamed || provesSubject) {
			return true
		}
	}
	return false
}

// checkPossibleReaders reports the consumers of a far copy that read all its subjects, which may include that of h.
func (d *diagnosis) checkPossibleReaders(h holder, current, previous map[string]reportedConsumer) {
	stream := printable(h.stream.name())
	gap := Gap{What: "whether stream " + stream + " has the subject: its origin is in another domain or account",
		Remedy: "run vigil doctor without a subject, or " + monitorBothEnds}
	for _, name := range slices.Sorted(maps.Keys(current)) {
		c := current[name]
		if len(c.filters()) > 0 {
			continue
		}
		d.gaps = append(d.gaps, gap)
		d.addUnseen(gap.What, gap.Remedy)
		if f := d.consumerFinding(c, previous[name].Consumer); f.Level > Note {
			f.Level, f.Text = Unknown, "if stream "+stream+" has the subject: its consumer "+printable(name)+" "+f.Text
			d.add(f)
		}
	}
}
