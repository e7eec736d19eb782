package doctor

//vigil:pure

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	subjects "vigil/internal/protocol/subject"
)

// This file finds the clients that match the search of the web page.

// search is the text for which the user searches.
type search struct {
	text         string               // in lower case
	subject      string               // the text, if it can be a subject; otherwise ""
	accountNames map[string]string    // by key
	holders      map[streamKey]holder // the streams that have the text as a subject
}

// newSearch returns the search for a text that the user typed.
func newSearch(text string, in *Snapshot) search {
	text = strings.TrimSpace(text)
	s := search{text: strings.ToLower(text), accountNames: in.accountNames}
	// A text without a dot is probably a name. A text without letters is probably an address. Used as a
	// subject, such a text would only find the clients with a wildcard subscription such as >.
	if strings.Contains(text, ".") && strings.ContainsFunc(text, unicode.IsLetter) && !strings.ContainsFunc(text, unicode.IsSpace) {
		s.subject = text
	}
	if subjects.CheckPattern(text) != nil {
		return s
	}
	_, streams := in.replicas()
	targets := make(map[string][]string)
	for _, stream := range streams {
		targets[stream.Account] = []string{text}
	}
	s.holders = make(map[streamKey]holder)
	for _, h := range findHolders(streams, targets) {
		s.holders[h.stream.key()] = h
	}
	return s
}

// matches reports whether the client has the text in its name, user, account, address, server,
// subscriptions or consumers, or has this state. It also reports true if one of the client's subscriptions matches
// the text as a subject: "orders.new" finds subscribers to "orders.*".
func (s search) matches(c *surveyedClient) bool {
	if s.text == "" {
		return true
	}
	client, has := c.client, s.isIn
	hasState := s.text == c.state || s.text == wordFor(c.state)
	return has(client.Name) || has(client.User) || has(client.account()) || has(s.accountNames[client.Account]) || has(client.address()) || has(c.server.Name) ||
		hasState || slices.ContainsFunc(client.Subs, s.matchesSub) || slices.ContainsFunc(client.reads, s.matchesReading)
}

func (s search) isIn(text string) bool { return strings.Contains(strings.ToLower(text), s.text) }

func (s search) matchesSub(sub Subscription) bool {
	return s.isIn(sub.Subject) || s.isIn(sub.Queue) || s.subject != "" && subjects.Overlap(sub.Subject, s.subject)
}

// firstSubjects returns at most maxSubjects subscriptions and consumers of c. Those that match come first. Inboxes come
// last, because their random names would hide the subjects that describe a client.
func (s search) firstSubjects(c *Client) (first []Subject, more int) {
	var matching, others, inboxes []Subject
	isDelivery := make(map[string]bool)
	for _, r := range c.reads {
		entry := Subject{Subject: r.consumer.Config.DeliverSubject, Stream: r.stream.name(), Consumer: r.consumer.Name}
		isDelivery[entry.Subject] = true
		if s.text != "" && s.matchesReading(r) {
			matching = append(matching, entry)
		} else {
			others = append(others, entry)
		}
	}
	for _, sub := range c.Subs {
		switch entry := (Subject{Subject: sub.Subject, Queue: sub.Queue}); {
		case isDelivery[sub.Subject]:
		case s.text != "" && s.matchesSub(sub):
			matching = append(matching, entry)
		case !isInbox(sub.Subject):
			others = append(others, entry)
		case len(c.reads) == 0: // otherwise the consumers say more
			inboxes = append(inboxes, entry)
		}
	}
	first = []Subject{}
	for _, subs := range [][]Subject{matching, others, inboxes} {
		slices.SortFunc(subs, func(a, b Subject) int { // servers send them in any order
			return cmp.Or(cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Consumer, b.Consumer), cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Queue, b.Queue))
		})
		for _, sub := range subs[:min(len(subs), maxSubjects-len(first))] {
			first = append(first, Subject{onPage(sub.Subject), onPage(sub.Queue), onPage(sub.Stream), onPage(sub.Consumer)})
		}
	}
	unlisted := max(c.NumSubs-len(c.Subs), 0)
	return first, len(matching) + len(others) + len(inboxes) + unlisted - len(first)
}
