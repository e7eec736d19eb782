package doctor

//vigil:pure

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	subjects "vigil/internal/protocol/subject"
)

// This file finds where the messages arrive. A mapping gives them another subject, and imports pass them to
// other accounts.

// Account has the rules by which an account changes or passes on messages.
type Account struct {
	Name     string                   `json:"name_tag"` // from its JWT
	Mappings map[string][]Destination `json:"mappings"` // by the published subject
	Imports  []Import                 `json:"imports"`
}

func (a Account) hasMappingFor(subject string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(a.Mappings)), func(from string) bool { return subjects.Overlap(from, subject) })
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
	d.targets, d.followed = make(map[string][]string), make(map[target]importKinds)
	for _, account := range d.publishingAccounts() {
		for _, subject := range d.mapped(account, d.subject) {
			d.follow(account, subject, allImports)
		}
	}
}

// arrivesAs returns the subject with which the messages reach a subscription to pattern in account. It
// returns "" if they do not.
func (d *diagnosis) arrivesAs(account, pattern string) string {
	for _, subject := range d.targets[account] {
		if subjects.Overlap(pattern, subject) {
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

const completeWeights = "unless that is intended, make its weights add up to 100%"

// mapped returns the subjects that messages to published have after the mappings of account.
func (d *diagnosis) mapped(account, published string) (results []string) {
	report := func(subject string) {
		if results = append(results, subject); subject != published {
			d.addOnce(Finding{Kind: kindMapping, Text: fmt.Sprintf("a mapping%s changes the subject to %s", d.current.accountSuffix(account), printable(subject)),
				Remedy: "subscribers and streams need the new subject"})
		}
	}
	for _, t := range d.current.Tracing.Traces {
		if t.MappedTo != "" {
			report(t.MappedTo) // other messages may keep their subject
		}
	}
	if variants := d.current.mappingVariants(account, published); len(variants) > 1 {
		return d.reportVariants(published, variants)
	}
	mappings, replaced := d.current.Accounts[account].Mappings, false
	sources := slices.DeleteFunc(slices.Sorted(maps.Keys(mappings)), func(from string) bool { return !subjects.Overlap(from, published) })
	for _, from := range sources {
		doubt := mappingDoubt(mappings, published, from)
		weight := 0 // of the messages that this mapping passes on in every cluster
		for _, to := range mappings[from] {
			if to.Weight == 0 {
				continue
			}
			if to.Cluster == "" {
				weight = max(weight, to.Weight)
			}
			subject, _ := rename(published, from, to.Subject) // unknown tokens are wildcards, so no receiver is overlooked
			report(subject)
			d.addShares(account, published, from, to.Subject, doubt, doubt != "" || len(mappings[from]) > 1)
		}
		if weight > 0 && weight < 100 {
			d.addOnce(Finding{Level: Warning, Kind: kindMapping, Remedy: completeWeights,
				Text: fmt.Sprintf("the mapping of %s%s drops %d%% of the messages", printable(from), d.current.accountSuffix(account), 100-weight)})
		}
		replaced = replaced || len(mappings[from]) > 0 && subjects.Covers(from, published)
	}
	if !replaced {
		results = append(results, published)
	}
	return results
}

// mappingDoubt returns the doubt of the shares of the mapping from.
func mappingDoubt(mappings map[string][]Destination, published, from string) string {
	if slices.ContainsFunc(mappings[from], func(to Destination) bool { return to.Cluster != "" }) {
		return "in which cluster they are published"
	}
	for other := range mappings {
		if other != from && subjects.Covers(other, published) { // a server uses the first one, and does not report their order
			return "which of several mappings the server uses"
		}
	}
	return ""
}

// importKinds names the imports that can still pass a message on. A higher value includes the lower values.
type importKinds int

const (
	noImports      importKinds = iota + 1 // after a stream import
	serviceImports                        // after a service import
	allImports                            // in the publisher's account
)

// target is a subject in an account.
type target struct{ account, subject string }

// follow records that the messages arrive in account with subject, and follows the imports from there.
func (d *diagnosis) follow(account, subject string, usable importKinds) {
	// A message counts as newly published when it reaches another server. After a service import, any connection between
	// servers can take it to a further import. After a stream import, only a leaf connection can.
	if usable == serviceImports && d.current.MayHavePeers() || usable == noImports && d.current.hasLeafIn(account) {
		usable = allImports
	}
	isNew := d.addTarget(target{account, subject}, usable)
	if isNew && usable >= serviceImports {
		d.followServices(account, subject)
	}
	if isNew && usable == allImports {
		d.followStreams(account, subject)
	}
}

// addTarget records t. It reports whether t is new, or more imports apply to it now.
func (d *diagnosis) addTarget(t target, usable importKinds) bool {
	known, isKnown := d.followed[t]
	if known >= usable || !isKnown && len(d.targets[t.account]) == maxTargets {
		return false
	}
	if !isKnown {
		d.targets[t.account] = append(d.targets[t.account], t.subject)
	}
	d.followed[t] = usable
	return true
}

func (d *diagnosis) followServices(account, subject string) {
	for _, i := range d.current.Accounts[account].Imports {
		// The server itself adds imports for its own services, such as $JS.API.
		if i.Type == "service" && !i.Invalid && !isInternal(i.Local) && subjects.Overlap(cmp.Or(i.Local, i.Remote), subject) {
			// The mappings of the exporting account apply to a request, too.
			renamed, exact := d.rename(i.Account, subject, cmp.Or(i.Local, i.Remote), i.Remote, i.Type)
			for _, request := range d.mapped(i.Account, renamed) {
				d.reportImport(i.Account, request, exact, d.current.accountName(account)+" imports the service")
				d.follow(i.Account, request, serviceImports)
			}
		}
	}
}

func (d *diagnosis) followStreams(account, subject string) {
	for _, importer := range slices.Sorted(maps.Keys(d.current.Accounts)) {
		for _, i := range d.current.Accounts[importer].Imports {
			if i.Type == "stream" && !i.Invalid && i.Account == account && subjects.Overlap(i.Remote, subject) {
				renamed, exact := d.rename(importer, subject, i.Remote, i.Local, i.Type)
				d.reportImport(importer, renamed, exact, "it imports them from "+d.current.accountName(account))
				d.follow(importer, renamed, noImports)
			}
		}
	}
}

// hasLeafIn reports whether a server has a leaf connection for account.
func (s *Snapshot) hasLeafIn(account string) bool {
	return slices.ContainsFunc(s.Servers, func(server Server) bool {
		return slices.ContainsFunc(server.Leafs, func(leaf Leaf) bool { return leaf.Account == account })
	})
}

// reportImport reports that an import passes the messages to account. If exact is false, subject is a guess.
func (d *diagnosis) reportImport(account, subject string, exact bool, why string) {
	as, remedy := "as", "subscribers in that account need this subject"
	if !exact {
		as, remedy = "perhaps as", "subscribers in that account need the new subject: look it up in the import's rule"
	}
	d.addOnce(Finding{Kind: kindMapping, Remedy: remedy,
		Text: fmt.Sprintf("the messages arrive in account %s %s %s: %s", printable(d.current.accountName(account)), as, printable(subject), printableUpTo(why, maxLabel))})
}

// addOnce adds a finding, unless the report has it. The messages may reach an account in several ways.
func (d *diagnosis) addOnce(f Finding) {
	if !slices.Contains(d.report.Findings, f) {
		d.add(f)
	}
}

// rename returns the subject with which an import passes the messages to account. If exact is false, it is a guess:
// neither the presence nor the absence of a subscriber to it is proof.
func (d *diagnosis) rename(account, subject, from, to, importType string) (renamed string, exact bool) {
	renamed, exact = rename(subject, from, to)
	if !exact {
		anyOrder, _ := rename(from, from, to)
		remedy := "run vigil doctor SUBJECT with the new subject and its --account"
		if importType == "stream" && d.current.Accounts[account].hasMappingFor(anyOrder) { // that report would apply the mapping
			remedy = "compare the import's rule with the subscriptions in account " + printable(d.current.accountName(account)) + "; its mappings do not apply to imported messages"
		}
		d.gaps = append(d.gaps, Gap{What: unknownResult(from, to), Remedy: remedy})
		d.shares = append(d.shares, share{account: account, subject: anyOrder, doubt: unknownResult(from, to), isVague: true})
	}
	return renamed, exact
}

// mappingVariants returns the different ways in which the servers map published.
func (s *Snapshot) mappingVariants(account, published string) (variants []variant) {
	for i := range s.Servers {
		server := &s.Servers[i]
		for _, name := range s.namesAt(server, account) {
			if server.accounts[name] == nil {
				continue
			}
			v := newVariant(server.label(), server.accounts[name].Mappings, published)
			if !slices.ContainsFunc(variants, func(known variant) bool { return slices.Equal(known.rules, v.rules) }) {
				variants = append(variants, v)
			}
		}
	}
	return variants
}

// reportVariants reports that the servers differ, and returns all subjects that the messages may get.
func (d *diagnosis) reportVariants(published string, variants []variant) []string {
	d.addOnce(Finding{Level: Unknown, Kind: kindMapping, Remedy: "compare their mappings; or " + traceFromPublisher,
		Text: fmt.Sprintf("%s and %s have different mappings for %s: the result depends on the publisher's server",
			variants[0].server, variants[1].server, printable(published))})
	d.gaps = append(d.gaps, Gap{What: "which mappings apply", Remedy: traceFromPublisher}) // a message may pass several of them
	results := []string{published}
	for _, v := range variants {
		results = append(results, v.subjects...)
	}
	return results
}
