package broker

import (
	"errors"
	"fmt"
	"slices"

	"vigil/internal/subject"
)

// compiledRules are the rules of an account, and the links and subjectMappings that follow from them.
type compiledRules struct {
	AccountRules
	// fromConfig is set if the rules come from Config.Accounts. Otherwise they come from a Login.
	fromConfig bool

	links  []importedLink
	mapped subjectMappings
}

// importedLink is the link for an import. Its field accountLink.to is nil: replaceLocked sets it
// in a copy.
type importedLink struct {
	exporter string // name of the other account
	accountLink
}

// compileRules returns the rules of an account. It leaves out invalid imports and mappings. errs has
// the reasons.
func compileRules(name string, rules *AccountRules) (r compiledRules, errs []error) {
	if rules == nil {
		return r, nil
	}
	r.AccountRules = *rules
	for _, i := range rules.Imports {
		l, err := newLink(&i)
		switch {
		case i.Problem != "":
			err = errors.New(i.Problem)
		case i.Account == "" || i.Account == name:
			err = errors.New("want the name of another account")
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("import of %q from account %q: %w", i.Subject, i.Account, err))
			continue
		}
		r.links = append(r.links, importedLink{i.Account, l})
	}
	var err error
	if r.mapped, err = newSubjectMappings(rules.Mappings); err != nil {
		errs = append(errs, err)
	}
	return r, errs
}

// newLink returns the link for an import. It does not set accountLink.to.
func newLink(i *Import) (accountLink, error) {
	m, err := subject.NewMapping(i.Subject, orDefault(i.To, i.Subject))
	if err != nil || !i.Service {
		return accountLink{pattern: i.Subject, mapping: m}, err
	}
	requests, err := m.Reverse() // requests go from the importing account to the exporting one
	return accountLink{pattern: m.Pattern(), mapping: requests, service: true}, err
}

// equal reports whether the rules are the same.
func (r *AccountRules) equal(other *AccountRules) bool {
	return slices.Equal(r.Imports, other.Imports) && slices.EqualFunc(r.Mappings, other.Mappings, func(a, b Mapping) bool {
		return a.Subject == b.Subject && slices.Equal(a.To, b.To)
	})
}

// validateAccounts returns the first error in the imports and mappings of all accounts.
func (c *Config) validateAccounts() error {
	for _, a := range c.Accounts {
		if _, errs := compileRules(a.Name, a.Rules); len(errs) > 0 {
			return fmt.Errorf("broker: Accounts: %q: %w", a.Name, errs[0])
		}
	}
	return nil
}

// configure sets the rules of all accounts. Rules that came from a Login stay for now. They are
// updated when the Login authenticates its clients again.
func (a *accounts) configure(cfg *Config) {
	next := make(map[string]compiledRules)
	for _, account := range cfg.Accounts {
		r, _ := compileRules(account.Name, account.Rules) // validateAccounts has reported errors
		r.fromConfig = true
		next[account.Name] = r
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, r := range a.rules {
		if _, stays := next[name]; !stays && (r.fromConfig || cfg.Login == nil) {
			a.replaceLocked(name, compiledRules{})
		}
	}
	for name, r := range next {
		a.replaceLocked(name, r)
	}
}

// setRules sets the rules of one account, for a Login. It logs rules that cannot have an effect.
func (a *accounts) setRules(name string, rules *AccountRules) {
	a.mu.Lock()
	old := a.rules[name]
	a.mu.Unlock()
	if old.equal(rules) {
		return
	}
	r, errs := compileRules(name, rules)
	a.mu.Lock()
	a.replaceLocked(name, r)
	a.mu.Unlock()
	for _, err := range errs {
		a.log.Warn("a rule of an account has no effect", "account", name, "error", err)
	}
}

// replaceLocked replaces the rules of an account, and updates the links of its imports. These may
// be stored in other accounts.
func (a *accounts) replaceLocked(name string, r compiledRules) {
	old := a.rules[name]
	if old.equal(&r.AccountRules) {
		return
	}
	if a.rules == nil {
		a.rules = make(map[string]compiledRules)
	}
	a.rules[name] = r
	importer := a.tableLocked(name)
	changed := make(map[*routingTable]bool)
	// For messages, the link is in the exporting account. For requests, it is in the importing one.
	place := func(l *importedLink) (in, to *routingTable) {
		if l.service {
			return importer, a.tableLocked(l.exporter)
		}
		return a.tableLocked(l.exporter), importer
	}
	for i := range old.links {
		in, _ := place(&old.links[i])
		delete(in.linksFrom, name)
		changed[in] = true
	}
	for i := range r.links {
		l := r.links[i].accountLink
		in, to := place(&r.links[i])
		l.to = to
		if in.linksFrom == nil {
			in.linksFrom = make(map[string][]accountLink)
		}
		in.linksFrom[name] = append(in.linksFrom[name], l)
		changed[in] = true
	}
	for t := range changed {
		var links []accountLink
		for _, list := range t.linksFrom {
			links = append(links, list...)
		}
		t.links.Store(&links)
		t.globalVersion.Add(1) // cached routes have the old links
	}
	importer.mappings.Store(nil)
	if len(r.mapped) > 0 {
		importer.mappings.Store(&r.mapped)
	}
}
