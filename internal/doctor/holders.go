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
	found, byName := make(map[streamKey]bool), make(map[string][]*Stream)
	var copies []*Stream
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
		byName[s.name()] = append(byName[s.name()], s)
		if s.Config.Mirror != nil || len(s.Config.Sources) > 0 {
			copies = append(copies, s)
		}
		for _, subject := range targets[s.Account] {
			if slices.ContainsFunc(s.Config.Subjects, func(p string) bool { return subjects.Overlap(p, subject) }) {
				add(holder{stream: s, subject: subject})
			}
		}
	}
	followed := 0
	addCopies := func() {
		for ; followed < len(holders); followed++ { // holders grows
			h := holders[followed]
			for _, s := range copies {
				for _, o := range origins(s.Config.Mirror, s.Config.Sources) {
					if s.hasOrigin(o, h.stream) {
						add(holder{stream: s, subject: o.copies(h.subject), origin: o.Name, path: h.path})
					}
				}
			}
		}
	}
	addCopies()
	isStoredHere := len(holders) > 0 // a far copy then probably has other subjects, and there may be hundreds
	for _, s := range streams {
		for _, subject := range targets[s.Account] {
			if s.renamesTo(subject) {
				add(holder{stream: s, subject: subject, path: renamed})
			}
			for _, o := range origins(s.Config.Mirror, s.Config.Sources) {
				isOrigin := func(other *Stream) bool { return s.hasOrigin(o, other) }
				if o.External != nil && (!isStoredHere || overlapLiterally(o.Filter, subject)) && !slices.ContainsFunc(byName[o.Name], isOrigin) {
					add(holder{stream: s, subject: o.copies(subject), origin: o.Name, path: farCopy})
				}
			}
		}
	}
	addCopies()
	return holders
}

// hasOrigin reports whether o, the mirror or a source of s, is the stream other.
func (s *Stream) hasOrigin(o origin, other *Stream) bool {
	isInItsDomain := o.External == nil || other.domain != "" && o.External.API == "$JS."+other.domain+".API"
	return other.key() == streamKey{s.Account, o.Name} && isInItsDomain
}

// names reports whether a filter of the consumer matches subject with more than wildcards.
func (c *Consumer) names(subject string) bool {
	return slices.ContainsFunc(c.filters(), func(filter string) bool { return overlapLiterally(filter, subject) })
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
		provesSubject := c.names(h.subject) && c.hasHadMessages()
		if c.reads(h.subject) && (h.path == renamed || provesSubject) {
			return true
		}
	}
	return false
}

// isProvedBy reports whether the subject is known to get into the stream. The messages of a far copy prove nothing: its
// origin may have only similar subjects, or may be gone.
func (h holder) isProvedBy(consumers map[string]reportedConsumer) bool {
	for _, c := range consumers {
		if h.path == renamed && c.reads(h.subject) && c.hasHadMessages() {
			return true
		}
	}
	return h.path == published
}

func (c *Consumer) hasHadMessages() bool { return c.Pending > 0 || !c.Delivered.Active.IsZero() }

// unprovedFinding is for a stream that may be the only receiver, without a proof that the messages reach it.
func (h holder) unprovedFinding() Finding {
	text := "stream " + printable(h.stream.name()) + " has a reader for the subject, but "
	if h.path == renamed {
		return Finding{Level: Unknown, Kind: kindStream, Text: text + "it only gives that subject to other messages, and none has arrived",
			Remedy: "publish to the subject that the stream transforms"}
	}
	return Finding{Level: Unknown, Kind: kindStream, Text: text + "the doctor cannot see whether its origin in another domain or account stores it",
		Remedy: monitorBothEnds}
}

// checkPossibleReaders reports the consumers of a far copy that read all its subjects, which may include that of h.
// If the subject has a subscriber of its own, their faults are probably about another one.
func (d *diagnosis) checkPossibleReaders(h holder, current, previous map[string]reportedConsumer) {
	stream, level := printable(h.stream.name()), Unknown
	if slices.ContainsFunc(d.interests, func(in interest) bool { return in.via.at == nil }) {
		level = Note
	}
	for _, name := range slices.Sorted(maps.Keys(current)) {
		c := current[name]
		if !c.reads(h.subject) || c.names(h.subject) {
			continue
		}
		d.addUnseen("whether stream "+stream+" has the subject: its origin is in another domain or account", "run vigil doctor without a subject, or "+monitorBothEnds)
		if f := d.consumerFinding(c, previous[name].Consumer); f.Level > Note {
			f.Level, f.Text = level, "if stream "+stream+" has the subject: its consumer "+printable(name)+" "+f.Text
			d.add(f)
		}
	}
}
