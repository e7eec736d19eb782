package doctor

//vigil:pure

import (
	"fmt"
	"slices"

	subjects "vigil/internal/protocol/subject"
)

// This file checks rules with several possible results, such as a mapping with weights or partitions. A subscriber to one
// result proves nothing about the others.

// share is one result of such a rule.
type share struct {
	account, subject string
	// doubt completes "the doctor could not see …". It is "" if some messages certainly get this subject.
	doubt string
	// isVague means that subject has wildcards for unknown tokens. Only a receiver of all of it certainly gets the messages.
	isVague bool
}

// traceFromPublisher is the remedy if a trace would answer the question.
const traceFromPublisher = "run vigil doctor SUBJECT without --monitor, with the publisher's server and login: it then traces a message"

// checkShares reports the shares without a receiver. If none has one, checkAbsence reports that.
func (d *diagnosis) checkShares() {
	if len(d.shares) == 0 || d.matched == 0 && d.readers == 0 {
		return
	}
	gaps := slices.Concat(d.current.Gaps, d.leafGaps(), d.subscriptionGaps())
	for _, sh := range d.shares {
		isRead, isStored := d.receiversOf(sh)
		where := printable(sh.subject) + d.current.accountSuffix(sh.account)
		f := Finding{Level: Critical, Kind: kindMapping, Remedy: "start a program that reads this subject, or change the mappings of the account",
			Text: "a mapping gives some of the messages the subject " + where + ", which has no subscriber or consumer"}
		open := "messages may arrive as " + where + ", and miss the subscribers: the doctor could not see "
		switch {
		case isRead:
			continue
		case sh.isVague:
			f.Level, f.Text, f.Remedy = Unknown, open+sh.doubt, "check that rule; with vigil doctor SUBJECT --watch, MESSAGES shows whether the subscribers get messages"
		case sh.doubt != "":
			f.Level, f.Text, f.Remedy = Unknown, open+sh.doubt, traceFromPublisher
		case len(gaps) > 0:
			f.Level, f.Text, f.Remedy = Unknown, open+gaps[0].What, gaps[0].Remedy
		case isStored: // the messages are not lost
			f.Level = Warning
		}
		d.addOnce(f)
	}
}

// receiversOf reports whether a subscriber or consumer reads a share, and whether a stream stores it.
func (d *diagnosis) receiversOf(sh share) (isRead, isStored bool) {
	part := diagnosis{current: d.current, show: d.show, targets: make(map[string][]string), followed: make(map[target]importKinds)}
	part.follow(sh.account, sh.subject, allImports)
	part.checkStreams()
	matches := subjects.Overlap
	if sh.isVague {
		matches = subjects.Covers
	}
	hasSubscriber := slices.ContainsFunc(d.report.Subscribers, func(s Subscriber) bool {
		return slices.ContainsFunc(part.targets[s.Account], func(subject string) bool { return matches(s.Subject, subject) })
	})
	return hasSubscriber || part.readers > 0, len(part.streams) > 0
}

// addShares records the results of one destination of a mapping. hasOthers means that the messages may also get
// another destination.
func (d *diagnosis) addShares(account, published, from, to, doubt string, hasOthers bool) {
	results := partitions(published, from, to)
	for _, result := range results {
		subject, exact := rename(published, from, result)
		switch {
		case !exact:
			d.shares = append(d.shares, share{account: account, subject: subject, doubt: unknownResult(from, to), isVague: true})
		case hasOthers || len(results) > 1:
			d.shares = append(d.shares, share{account: account, subject: subject, doubt: doubt})
		}
	}
}

// unknownResult completes "the doctor could not see …".
func unknownResult(from, to string) string {
	return fmt.Sprintf("which subject the rule from %s to %s makes", printable(from), printable(to))
}
