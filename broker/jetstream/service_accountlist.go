package jetstream

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// accountList has the accounts that must have streams. It may be used concurrently.
type accountList struct {
	current atomic.Pointer[accountSet]
	// changing is held from the reading of the current set until its replacement is in effect.
	changing sync.Mutex
	// unserved are the accounts that had stored streams at the start, but no JetStream. Only Join sets it.
	unserved []string
}

// load returns the current accounts.
func (l *accountList) load() *accountSet { return l.current.Load() }

// setConfigured replaces the configured accounts, and calls apply with the new set.
func (l *accountList) setConfigured(accounts []Account, apply func(*accountSet)) {
	l.changing.Lock()
	defer l.changing.Unlock()
	set := newAccountSet(accounts, l.load().found)
	l.current.Store(set)
	apply(set)
}

// setFound adds or changes an account of the broker's login, or removes it if account is nil. If that is a change, it
// calls apply with the new set.
func (l *accountList) setFound(name string, account *Account, apply func(*accountSet)) {
	l.changing.Lock()
	defer l.changing.Unlock()
	old := l.load()
	if old.found[name] == *cmp.Or(account, new(Account)) {
		return
	}
	found := make(map[string]Account)
	maps.Copy(found, old.found)
	if account == nil {
		delete(found, name)
	} else {
		found[name] = *account
	}
	set := newAccountSet(old.configured, found)
	l.current.Store(set)
	apply(set)
}

// accountSet has the accounts that must have streams. It never changes: the service replaces it.
type accountSet struct {
	configured []Account          // from NewFor or SetAccounts
	found      map[string]Account // from the broker's login
	byName     map[string]Account // both; a configured account has priority
	// served is closed by markServed, when a session serves exactly these accounts.
	served     chan struct{}
	markServed func()
}

func newAccountSet(configured []Account, found map[string]Account) *accountSet {
	set := &accountSet{configured: slices.Clone(configured), found: found, byName: make(map[string]Account), served: make(chan struct{})}
	set.markServed = sync.OnceFunc(func() { close(set.served) })
	maps.Copy(set.byName, found)
	for _, a := range configured {
		set.byName[a.Name] = a
	}
	return set
}

func (set *accountSet) has(name string) bool {
	_, ok := set.byName[name]
	return ok
}

// checkAccounts returns an error if two accounts have the same name.
func checkAccounts(accounts []Account) error {
	seen := make(map[string]bool)
	for _, a := range accounts {
		if seen[a.Name] {
			return fmt.Errorf("jetstream: the account %q is configured twice", a.Name)
		}
		seen[a.Name] = true
	}
	return nil
}
