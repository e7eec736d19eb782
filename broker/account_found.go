package broker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

// AccountFinder is a [Login] that also defines accounts, for example by their JWTs. The broker loads an
// account when a user of it logs in, when another account imports from it, when its [LeafRemote]
// connects, and at the start if it has stored streams. From then on, its rules and streams work even
// while it has no clients. The broker loads all these accounts again after [Broker.Reload]. After a
// change by a [Registrar], it loads the changed accounts and their importers.
type AccountFinder interface {
	Login
	// FindAccount returns an account. If the account no longer exists, the error must wrap
	// [ErrAccountExpired]: the broker then removes its rules, and stops its streams. After another
	// error, the account stays as it is.
	FindAccount(ctx context.Context, name string) (*FoundAccount, error)
}

// FoundAccount is an account of an [AccountFinder].
type FoundAccount struct {
	// Rules are the account's imports and mappings.
	Rules AccountRules
	// Streams are the limits for the account's streams. Nil means that it has no JetStream.
	Streams *StreamLimits
	// Expired is set if the account still exists, but has expired. As in nats-server, its rules and streams
	// stay in effect, but its replies no longer reach other accounts.
	Expired bool
	// Changes is when the broker must load the account again, for example because an import ends. The
	// zero time means never.
	Changes time.Time
	// Ignored names the settings of the account that have no effect. The broker logs them.
	Ignored []string
}

// StreamLimits limit the streams of an account. 0 means no limit. Account of package
// vigil/broker/jetstream describes the fields with the same names.
type StreamLimits struct {
	MaxDisk, MaxMemory             int64
	MaxStreams, MaxConsumers       int
	MaxStreamDisk, MaxStreamMemory int64
	MaxBytesRequired               bool
	MaxAckPending                  int
	// Tier is set if the limits are only for streams with a certain number of replicas, such as "R3".
	// The account can create streams only if it is "" or [SingleTier].
	Tier string
}

// SingleTier is the tier of streams with one replica, the only ones that this broker has.
const SingleTier = "R1"

// foundAccounts are the accounts that the broker has loaded from an [AccountFinder].
type foundAccounts struct {
	// loadedAt has the time.Time of the last load, by name. Logins read it without waiting for a load.
	loadedAt sync.Map
	// expired has the names of the accounts with FoundAccount.Expired as keys.
	expired sync.Map

	// loading is held while accounts are loaded. Like Broker.reloading, it is held during I/O, and
	// taken before other locks. It guards the following fields.
	loading sync.Mutex
	byName  map[string]loadedAccount
	stopped bool // set by stopTimers
}

// loadedAccount is what the broker remembers of a [FoundAccount].
type loadedAccount struct {
	hasStreams bool
	ignored    []string
	timer      *time.Timer // for FoundAccount.Changes, or nil
}

// maxAccountAge is how long logins use a loaded account. A later login loads the account again, because
// its definition may have changed without a [Registrar], for example in a file.
const maxAccountAge = time.Second

// retryLoadAfter is the time after which the broker tries again to load an account that will change.
const retryLoadAfter = 5 * time.Second

// needsLoad reports whether an account must be loaded for a client that logs in with the settings s.
func (a *accounts) needsLoad(s *settings, name string) bool {
	if _, ok := s.cfg.Login.(AccountFinder); !ok {
		return false
	}
	at, wasLoaded := a.found.loadedAt.Load(name)
	return !wasLoaded || time.Since(at.(time.Time)) >= maxAccountAge || a.found.hasExpired(name)
}

// loadAgain loads all known accounts again.
func (a *accounts) loadAgain() {
	found := &a.found
	found.loading.Lock()
	names := slices.Sorted(maps.Keys(found.byName))
	found.loading.Unlock()
	a.load(names...)
}

// affectedBy returns the loaded accounts that have changed, or that import from a changed one. A refused
// import counts, too, because the exporter may have allowed it.
func (a *accounts) affectedBy(changed func(account string) bool) (names []string) {
	a.found.loading.Lock()
	defer a.found.loading.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	fromChanged := func(i Import) bool { return changed(i.Account) }
	for name := range a.found.byName {
		if changed(name) || slices.ContainsFunc(a.rules[name].Imports, fromChanged) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// loadStored loads the accounts that have stored streams.
func (a *accounts) loadStored() {
	for _, server := range a.participants.accountServers() {
		a.load(server.UnservedAccounts()...)
		found := &a.found
		found.loading.Lock()
		for _, name := range server.UnservedAccounts() {
			if !found.byName[name].hasStreams {
				a.log.Warn("streams are stored but not served: JetStream is not enabled for their account", "account", name)
			}
		}
		found.loading.Unlock()
	}
}

// load loads accounts, and those that they import from.
func (a *accounts) load(names ...string) {
	found := &a.found
	found.loading.Lock()
	defer found.loading.Unlock()
	seen := make(map[string]bool)
	for queue := slices.Clone(names); len(queue) > 0 && !found.stopped; queue = queue[1:] {
		name := queue[0]
		if seen[name] {
			continue
		}
		seen[name] = true
		imports := a.loadLocked(name)
		for _, i := range imports {
			if _, known := found.byName[i.Account]; !known && i.Problem == "" {
				queue = append(queue, i.Account)
			}
		}
	}
	a.rulesChanged()
}

// loadLocked loads one account, and returns its imports.
func (a *accounts) loadLocked(name string) []Import {
	cfg, found := a.settings.cfg(), &a.found
	account := new(FoundAccount) // without rules and streams, if the account no longer exists
	finder, ok := cfg.Login.(AccountFinder)
	if ok {
		switch current, err := finder.FindAccount(a.lifetime, name); {
		case err == nil:
			account = current
		case !errors.Is(err, ErrAccountExpired):
			a.log.Warn("cannot load an account: its rules and streams stay as they are", "account", name, "error", err)
			if timer := found.byName[name].timer; timer != nil { // an import must still end
				timer.Reset(retryLoadAfter)
			}
			return nil
		}
	}
	if ok && !slices.ContainsFunc(cfg.Accounts, func(other Account) bool { return other.Name == name }) {
		a.setRules(name, &account.Rules)
	}
	a.setExpired(name, account.Expired)
	streams, ignored := account.Streams, account.Ignored
	if streams != nil && name == cfg.SystemAccount {
		streams, ignored = nil, append(slices.Clip(ignored), "limits for JetStream: the system account cannot have streams")
	}
	for _, server := range a.participants.accountServers() {
		server.ServeAccount(name, streams)
	}
	old := found.byName[name]
	for _, setting := range ignored {
		if !slices.Contains(old.ignored, setting) {
			a.log.Warn("a setting of an account has no effect", "account", name, "setting", setting)
		}
	}
	old.stopTimer()
	loaded := loadedAccount{hasStreams: streams != nil, ignored: ignored}
	if !account.Changes.IsZero() {
		// The timer's goroutine ends after the load. stopTimers waits for that load.
		loaded.timer = time.AfterFunc(time.Until(account.Changes), func() { a.load(name) })
	}
	if found.byName == nil {
		found.byName = make(map[string]loadedAccount)
	}
	found.byName[name] = loaded
	found.loadedAt.Store(name, time.Now())
	return account.Rules.Imports
}

func (f *foundAccounts) hasExpired(name string) bool {
	_, ok := f.expired.Load(name)
	return ok
}

// setExpired records whether an account has expired. The caller must hold foundAccounts.loading.
func (a *accounts) setExpired(name string, expired bool) {
	if expired == a.found.hasExpired(name) {
		return
	}
	if expired {
		a.found.expired.Store(name, nil)
	} else {
		a.found.expired.Delete(name)
	}
	a.findOrCreate(name).Invalidate() // cached routes have the links for replies
}

func (a loadedAccount) stopTimer() {
	if a.timer != nil {
		a.timer.Stop()
	}
}

// stopTimers waits for a load in progress, and prevents further ones.
func (f *foundAccounts) stopTimers() {
	f.loading.Lock()
	defer f.loading.Unlock()
	f.stopped = true
	for _, a := range f.byName {
		a.stopTimer()
	}
}
