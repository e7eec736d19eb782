package doctor

//vigil:pure

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// This file finds where the messages arrive. A mapping gives them another subject, and imports pass them to
// other accounts.

// Account has the rules by which an account changes or passes on messages.
type Account struct {
	Mappings map[string][]Destination `json:"mappings"` // by the published subject
	Imports  []Import                 `json:"imports"`
}

// Destination is a new subject of a mapping.
type Destination struct {
	Subject string `json:"subject"`
	Weight  int    `json:"weight"`  // its share of the messages, in percent
	Cluster string `json:"cluster"` // the mapping is only for this cluster; "" for all
}

// Import is a subject of another account. The messages of a stream import come from that account. The
// requests of a service import go there.
type Import struct {
	Type    string `json:"type"` // "stream" or "service"
	Account string `json:"account"`
	Remote  string `json:"subject"`       // in the other account
	Local   string `json:"local_subject"` // in the importing account
	Invalid bool   `json:"invalid"`       // the other account does not allow it
}

// maxTargets is the maximum number of subjects that the doctor follows in one account. It ends cycles of
// imports that make the subject longer.
const maxTargets = 64

// findTargets sets d.targets.
func (d *diagnosis) findTargets() {
	d.targets = make(map[string][]string)
	for _, account := range d.publishingAccounts() {
		for _, subject := range d.mapped(account, d.subject) {
			d.follow(account, subject)
		}
	}
}

// arrivesAs returns the subject with which the messages reach a subscription to pattern in account. It
// returns "" if they do not.
func (d *diagnosis) arrivesAs(account, pattern string) string {
	for _, subject := range d.targets[account] {
		if overlap(pattern, subject) {
			return subject
		}
	}
	return ""
}

// publishingAccounts returns the accounts in which the messages may be published.
func (d *diagnosis) publishingAccounts() []string {
	if d.account != "" {
		return []string{d.account}
	}
	accounts := d.current.accountsInUse()
	for name := range d.current.Accounts {
		accounts[name] = true
	}
	return slices.Sorted(maps.Keys(accounts))
}

// accountsInUse returns the accounts that have clients, leaf nodes or streams.
func (s *Snapshot) accountsInUse() map[string]bool {
	accounts := make(map[string]bool)
	for _, server := range s.Servers {
		for i := range server.Clients {
			accounts[server.Clients[i].account()] = true
		}
		for _, leaf := range server.Leafs {
			accounts[leaf.Account] = true
		}
		for i := range server.Streams {
			accounts[server.Streams[i].Account] = true
		}
	}
	return accounts
}

// mapped returns the subjects that messages to published have after the mappings of account.
func (d *diagnosis) mapped(account, published string) (subjects []string) {
	mappings, replaced := d.current.Accounts[account].Mappings, false
	if t := d.current.Trace; t != nil && t.MappedTo != "" {
		// The trace shows one destination. Other messages may keep their subject.
		mappings = map[string][]Destination{published: {{Subject: t.MappedTo}}}
	}
	for _, from := range slices.Sorted(maps.Keys(mappings)) {
		if !overlap(from, published) {
			continue
		}
		share := 0 // of the messages that this mapping handles in every cluster
		for _, to := range mappings[from] {
			if to.Cluster == "" {
				share += to.Weight
			}
			subject := d.rename(published, from, to.Subject)
			if subjects = append(subjects, subject); subject != published {
				d.addOnce(Finding{Kind: kindMapping, Text: fmt.Sprintf("a mapping%s changes the subject to %s", accountSuffix(account), printable(subject)),
					Remedy: "subscribers and streams need the new subject"})
			}
		}
		replaced = replaced || share >= 100 && covers(from, published)
	}
	if !replaced {
		subjects = append(subjects, published)
	}
	return subjects
}

// follow records that the messages arrive in account with subject, and follows the imports from there.
func (d *diagnosis) follow(account, subject string) {
	if known := d.targets[account]; slices.Contains(known, subject) || len(known) == maxTargets {
		return
	}
	d.targets[account] = append(d.targets[account], subject)
	for _, i := range d.current.Accounts[account].Imports {
		// The server itself adds imports for its own services, such as $JS.API.
		if i.Type == "service" && !i.Invalid && !isInternal(i.Local) && overlap(cmp.Or(i.Local, i.Remote), subject) {
			// The mappings of the exporting account apply to a request, too.
			for _, request := range d.mapped(i.Account, d.rename(subject, cmp.Or(i.Local, i.Remote), i.Remote)) {
				d.pass(i.Account, request, account+" imports the service")
			}
		}
	}
	for _, importer := range slices.Sorted(maps.Keys(d.current.Accounts)) {
		for _, i := range d.current.Accounts[importer].Imports {
			if i.Type == "stream" && !i.Invalid && i.Account == account && overlap(i.Remote, subject) {
				d.pass(importer, d.rename(subject, i.Remote, i.Local), "it imports them from "+account)
			}
		}
	}
}

// pass reports that an import passes the messages to account, and follows them there.
func (d *diagnosis) pass(account, subject, why string) {
	d.addOnce(Finding{Kind: kindMapping, Remedy: "subscribers in that account need this subject",
		Text: fmt.Sprintf("the messages arrive in account %s as %s: %s", printable(account), printable(subject), printableUpTo(why, maxLabel))})
	d.follow(account, subject)
}

// addOnce adds a finding, unless the report has it. The messages may reach an account in several ways.
func (d *diagnosis) addOnce(f Finding) {
	if !slices.Contains(d.report.Findings, f) {
		d.add(f)
	}
}

// rename is like the function rename. It records a gap if the result is not exact.
func (d *diagnosis) rename(subject, from, to string) string {
	renamed, exact := rename(subject, from, to)
	if !exact {
		d.gaps = append(d.gaps, Gap{fmt.Sprintf("which subject the rule from %s to %s makes", printable(from), printable(to)),
			"run this command with the new subject and its --account, or use --probe"})
	}
	return renamed
}

// rename returns the subject that a rule from one wildcard subject to another makes of subject, which must
// overlap from. If to is "", the subject stays. If exact is false, renamed is a guess.
func rename(subject, from, to string) (renamed string, exact bool) {
	stars, rest := wildcardValues(subject, from)
	to = cmp.Or(to, from)
	// A server reports an import with * in place of $1 and $2, so their order is unknown.
	exact = to == from || len(stars) < 2 || !slices.Contains(strings.Split(to, "."), "*")
	var tokens []string
	next := 0 // index of the value for the next *
	for token := range strings.SplitSeq(to, ".") {
		switch n := wildcardNumber(token); {
		case token == "*" && next < len(stars):
			token = stars[next]
			next++
		case token == ">":
			token = rest
		case n >= 1 && n <= len(stars):
			token = stars[n-1]
		case strings.HasPrefix(token, "{{"): // a function such as partition or split
			return strings.Join(append(tokens, ">"), "."), false
		}
		tokens = append(tokens, token)
	}
	return strings.Join(tokens, "."), exact
}

// wildcardValues returns the tokens of subject for each * of pattern, and those for its >.
func wildcardValues(subject, pattern string) (stars []string, rest string) {
	tokens := strings.Split(subject, ".")
	for i, want := range strings.Split(pattern, ".") {
		i = min(i, len(tokens)-1) // a shorter subject ends with >
		switch {
		case want == ">":
			return stars, strings.Join(tokens[i:], ".")
		case want == "*" && tokens[i] == ">":
			stars = append(stars, "*")
		case want == "*":
			stars = append(stars, tokens[i])
		}
	}
	return stars, ">"
}

// wildcardNumber returns 2 for the tokens $2 and {{wildcard(2)}}, and 0 for tokens of other forms.
func wildcardNumber(token string) int {
	digits, ok := strings.CutPrefix(token, "$")
	if !ok {
		digits, ok = strings.CutPrefix(strings.ToLower(strings.ReplaceAll(token, " ", "")), "{{wildcard(")
		digits = strings.TrimSuffix(digits, ")}}")
	}
	if n, err := strconv.Atoi(digits); ok && err == nil {
		return n
	}
	return 0
}
