package doctor

//vigil:pure

import (
	"fmt"
	"slices"
	"strings"

	"vigil/internal/base/typo"
	subjects "vigil/internal/protocol/subject"
)

// overlapLiterally reports whether a and b overlap and also have a token in common, at the same position
// and not a wildcard. Without this condition, subscriptions such as *.* would be similar to many
// subjects.
func overlapLiterally(a, b string) bool {
	x, y := strings.Split(a, "."), strings.Split(b, ".")
	for i := range min(len(x), len(y)) {
		if x[i] == y[i] && x[i] != "*" && x[i] != ">" {
			return subjects.Overlap(a, b)
		}
	}
	return false
}

var separated = strings.NewReplacer("-", ".", "_", ".", "/", ".", ":", ".")

// explainMiss explains why pattern, the subject of a subscription, does not match subject although the
// two are similar. It returns "" if they are not similar.
//
// Each case corrects one kind of mistake, and checks whether the corrected subscription would match.
func explainMiss(pattern, subject string) string {
	switch prefix, isPrefix := strings.CutSuffix(pattern, ".>"); {
	case overlapLiterally(strings.ToLower(pattern), strings.ToLower(subject)):
		return "upper and lower case differ"
	case hasBrokenWildcard(pattern, subject):
		return "* and > are wildcards only if they are a whole token, as in orders.*"
	case isPrefix && overlapLiterally(prefix, subject):
		return fmt.Sprintf("it matches subjects below %s, not %[1]s itself", printable(prefix))
	case !isPrefix && overlapLiterally(pattern+".*", subject):
		return fmt.Sprintf("the subject has more tokens; %s would match", printable(widened(pattern)))
	case !isPrefix && strings.Contains(pattern, ".") && overlapLiterally(pattern[:strings.LastIndexByte(pattern, '.')], subject):
		return "the subject has one token fewer"
	case overlapLiterally("*."+pattern, subject):
		return "the subject has one more token at the beginning"
	case overlapLiterally(pattern, "*."+subject):
		return "the subscription has one more token at the beginning"
	case separated.Replace(pattern) != pattern || separated.Replace(subject) != subject:
		if overlapLiterally(separated.Replace(pattern), separated.Replace(subject)) {
			return "only dots separate tokens"
		}
	}
	if isTypo(strings.Split(pattern, "."), strings.Split(subject, ".")) {
		return "probably a typo"
	}
	return ""
}

// hasBrokenWildcard reports whether pattern would match if * and > worked inside a token, as * does in
// file names: ord* would match orders.
func hasBrokenWildcard(pattern, subject string) bool {
	x, y := strings.Split(pattern, "."), strings.Split(subject, ".")
	broken := false
	for i, want := range x {
		if i == len(y) {
			return false
		}
		if wildcard := strings.IndexAny(want, "*>"); wildcard >= 0 && len(want) > 1 && strings.HasPrefix(y[i], want[:wildcard]) {
			broken, x[i] = true, "*"
		}
	}
	return broken && subjects.Overlap(strings.Join(x, "."), subject)
}

// widened returns a pattern that also matches subjects with more tokens: orders.> for orders.*.
func widened(pattern string) string {
	if below, ok := strings.CutSuffix(pattern, ".*"); ok {
		return below + ".>"
	}
	return pattern + ".>"
}

// isTypo reports whether pattern would match subject if one token were spelled differently. Both are split
// into their tokens.
func isTypo(pattern, subject []string) bool {
	wrong := 0
	for i, want := range pattern {
		if i == len(subject) {
			return false
		}
		if want == ">" {
			return wrong == 1
		}
		if want != subject[i] && want != "*" && subject[i] != "*" {
			if wrong++; wrong > 1 || !misspelt(want, subject[i]) {
				return false
			}
		}
	}
	return wrong == 1 && len(pattern) == len(subject)
}

// misspelt reports whether a and b differ only by a typing error: a letter too many, a missing
// letter, a wrong one, or two letters in the wrong order. Words of 8 letters and more may have two
// errors. In words of fewer than 4 letters, only swapped letters count. Words that differ only in
// their numbers are not misspelt.
func misspelt(a, b string) bool {
	letters := func(s string) string { return strings.Trim(s, "0123456789") }
	const maxLength = 64 // limits the time of typo.Distance, which is quadratic
	if letters(a) == letters(b) || len(a) > maxLength || len(b) > maxLength {
		return false
	}
	typos := typo.Distance(a, b)
	switch n := min(len(a), len(b)); {
	case n >= 8:
		return typos <= 2
	case n >= 4:
		return typos == 1
	}
	return typos == 1 && len(a) == len(b) && sameLetters(a, b)
}

// sameLetters reports whether a and b have the same letters in any order.
func sameLetters(a, b string) bool {
	var count [256]int
	for i := range len(a) {
		count[a[i]]++
		count[b[i]]--
	}
	return count == [256]int{}
}

// maxSimilar limits the number of similar subscriptions, and of similar streams, in a report.
const maxSimilar = 20

// checkSimilar reports subscriptions that nearly match the subject, for example because of a typo. If
// several clients have the same subscription, it is reported once.
func (d *diagnosis) checkSimilar() {
	type subscription struct {
		f    Finding
		more int // number of further subscriptions to the same subject
	}
	similar := make(map[string]*subscription) // by subject
	var order []string                        // the keys of similar, in the order in which they were found
	for s := range d.current.Servers {
		server := &d.current.Servers[s]
		for c := range server.Clients {
			client := &server.Clients[c]
			if client.Stop != nil {
				continue
			}
			for _, sub := range client.Subs {
				if known := similar[sub.Subject]; known != nil {
					known.more++
					continue
				}
				if subjects.Overlap(sub.Subject, d.subject) || isInternal(sub.Subject) || d.arrivesAs(client.account(), sub.Subject) != "" {
					continue
				}
				if why := explainMiss(sub.Subject, d.subject); why != "" {
					subscribed := newSubscriber(server, client, sub)
					similar[sub.Subject] = &subscription{f: Finding{Kind: kindNear, Client: &subscribed, Text: why,
						Remedy: "if it should get these messages, correct its subject or that of the publishers"}}
					order = append(order, sub.Subject)
				}
			}
		}
	}
	for _, pattern := range order[:min(len(order), maxSimilar)] {
		s := similar[pattern]
		name := (&Client{Name: s.f.Client.Name, User: s.f.Client.User}).name()
		if s.f.Client.Name == "" && s.f.Client.User == "" {
			name = s.f.Client.Address
		}
		if s.more > 0 {
			name += fmt.Sprintf(" (and %d more)", s.more)
		}
		s.f.Text = fmt.Sprintf("%s is subscribed to %s, not %s: %s", name, printable(pattern), printable(d.subject), s.f.Text)
		d.add(s.f)
	}
	d.checkSimilarStreams()
}

// checkSimilarStreams reports the streams with a subject that nearly matches, unless a stream stores the messages.
func (d *diagnosis) checkSimilarStreams() {
	_, streams := d.current.replicas()
	if slices.ContainsFunc(findHolders(streams, d.targets), func(h holder) bool { return h.path == published }) {
		return
	}
	var similar []Finding
	for _, s := range streams {
		if d.account != "" && s.Account != d.account {
			continue
		}
		for _, pattern := range s.Config.Subjects {
			if subjects.Overlap(pattern, d.subject) || isInternal(pattern) { // with an overlap, a mapping is the cause
				continue
			}
			if why := explainMiss(pattern, d.subject); why != "" {
				why = strings.Replace(why, "the subscription", "the stream's subject", 1)
				similar = append(similar, Finding{Kind: kindNear, Remedy: "if it should store these messages, correct its subjects or the subject of the publishers",
					Text: fmt.Sprintf("stream %s stores %s, not %s: %s", printable(s.name()), printable(pattern), printable(d.subject), why)})
				break
			}
		}
	}
	for _, f := range similar[:min(len(similar), maxSimilar)] {
		d.add(f)
	}
}

// checkSimilarFilters reports a consumer with a filter that nearly matches subject. title names the consumer.
func (d *diagnosis) checkSimilarFilters(title string, filters []string, subject string) {
	for _, filter := range filters {
		if why := explainMiss(filter, subject); why != "" {
			d.add(Finding{Kind: kindNear, Text: fmt.Sprintf("%s reads %s, not %s: %s", title, printable(filter), printable(subject), why),
				Remedy: "if it should get these messages, correct its filter or the subject of the publishers"})
			return
		}
	}
}

// isInternal reports whether a subject belongs to NATS itself, such as $JS.API, or is an inbox.
func isInternal(pattern string) bool {
	return strings.HasPrefix(pattern, "$") || strings.HasPrefix(pattern, "_")
}
