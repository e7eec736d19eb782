package jetstream

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"vigil/broker"
	"vigil/broker/internal/service"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
)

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

// SetAccounts replaces the accounts of streams, a result of [New] or [NewFor]. It may be called
// concurrently, while the broker runs. The streams of other accounts are not interrupted.
//
//   - New limits apply to further requests and messages. Existing streams, consumers and messages stay.
//   - If an account is no longer in the list, its streams stop. Those in memory are deleted. Those on disk
//     stay there, and continue when the account is in the list again.
//   - If a stored stream of a new account cannot be read, the error is logged, and only this stream is stopped.
//
// SetAccounts returns when the change is in effect. If the store has failed, it returns earlier, and the
// change takes effect when the store is open again. After an error, nothing has changed.
func SetAccounts(streams broker.Participant, accounts []Account) error {
	s, ok := streams.(*streamService)
	if !ok {
		return errors.New("jetstream: set accounts: the participant is not from New or NewFor")
	}
	if err := checkAccounts(accounts); err != nil {
		return err
	}
	s.changing.Lock()
	defer s.changing.Unlock()
	s.replaceAccounts(newAccountSet(accounts, s.accounts.Load().found))
	return nil
}

// ServeAccount starts the streams of an account of the broker's login, or changes their limits. It stops
// them if l is nil.
func (s *streamService) ServeAccount(name string, l *broker.StreamLimits) {
	var account Account
	if l != nil {
		account = Account{Name: name, MaxDisk: l.MaxDisk, MaxMemory: l.MaxMemory, MaxStreams: l.MaxStreams, MaxConsumers: l.MaxConsumers,
			MaxStreamDisk: l.MaxStreamDisk, MaxStreamMemory: l.MaxStreamMemory, MaxBytesRequired: l.MaxBytesRequired, MaxAckPending: l.MaxAckPending, tier: l.Tier}
	}
	s.changing.Lock()
	defer s.changing.Unlock()
	old := s.accounts.Load()
	if old.found[name] == account {
		return
	}
	found := make(map[string]Account)
	maps.Copy(found, old.found)
	if found[name] = account; l == nil {
		delete(found, name)
	}
	s.replaceAccounts(newAccountSet(old.configured, found))
}

// UnservedAccounts returns the accounts that had stored streams at the start, but no JetStream.
func (s *streamService) UnservedAccounts() []string { return s.unserved }

// changeTimeout limits how long replaceAccounts waits. A change needs a few commits, and the disk may hang.
const changeTimeout = 30 * time.Second

// replaceAccounts passes other accounts to the session, and waits until it serves them. The caller must
// hold s.changing.
func (s *streamService) replaceAccounts(set *accountSet) {
	s.accounts.Store(set)
	s.wake()
	if !s.served.Load() || s.broken.Load() {
		return
	}
	select {
	case <-set.served:
	case <-s.stop:
	case <-time.After(changeTimeout):
		s.log.Warn("the change of accounts with streams is not in effect yet", "waited", changeTimeout)
	}
}

// accountConn is the engine of one account, with its connection to the broker.
type accountConn struct {
	service.Account
	engine      *engine
	spareOutput []byte // buffer for the engine's next output
}

// close ends the engine's backups and restores, completes its operations, and closes the connection.
func (c *accountConn) close() {
	c.engine.endTransfers()
	c.engine.scheduler.Stop()
	c.Close()
}

// updateAccounts adds, changes and removes accounts, if the service has a new accountSet. A removed
// account must first handle its input and send its output, so run calls updateAccounts after every event.
func (s *session) updateAccounts() error {
	set := s.service.accounts.Load()
	if set == s.accounts || s.dir != nil && s.shared.disk == nil { // a broken store must be opened first
		return nil
	}
	connected, complete := make(map[string]bool), true
	s.conns = slices.DeleteFunc(s.conns, func(c *accountConn) (removed bool) {
		e := c.engine
		switch account, stays := set.byName[e.accountName]; {
		case e.flushed && len(e.out.Data)+len(e.longAnswers) == 0 && !s.committing:
			s.removeAccount(c)
			s.service.log.Info("JetStream is no longer enabled for an account", "account", e.accountName)
			return true
		case e.scheduler.IsStopped():
			complete = false
		case !stays:
			e.stop()
			complete = false
		default:
			s.setLimits(e, account)
		}
		connected[e.accountName] = true
		return false
	})
	if !complete { // accounts are added last
		return nil
	}
	for _, account := range sorted(set.byName) {
		if connected[account.Name] {
			continue
		}
		if err := s.addAccount(account); err != nil {
			return err
		}
	}
	s.stopUnreadable()
	s.accounts = set
	set.markServed()
	return nil
}

// addAccount restores an account's streams, and subscribes to their subjects and to the API.
func (s *session) addAccount(account Account) error {
	now := time.Now()
	c := &accountConn{Account: s.service.access.Connect(account.Name, s.service.wake)}
	e := s.shared.newEngine(account, s.service.cfg.Domain, c.Subscriber, clock.Monotonic(now))
	c.engine, s.conns = e, append(s.conns, c)
	e.findListener, e.serverName = c.Listener, s.service.access.ServerName
	e.setTime(now)
	s.setLimits(e, account)
	e.restore(e.disk)
	e.restore(e.memory)
	e.subscribeAPI()
	subscriptions := e.out.Data
	e.out.Data = nil
	return c.Send(subscriptions) // commitLoop does not use this connection yet
}

// setLimits sets the limits of an engine's account.
func (s *session) setLimits(e *engine, account Account) {
	e.account, e.limits = account, api.Limits(s.service.cfg.Limits)
	e.limits.MaxAckPending = api.LowestLimit(e.limits.MaxAckPending, account.MaxAckPending)
}

// removeAccount closes the connection of an engine that does not run. As in nats-server, its streams in
// memory are lost, and those on disk stay in the store.
func (s *session) removeAccount(c *accountConn) {
	c.close()
	e := c.engine
	for _, st := range e.streams {
		st.releaseSpace()
		if st.config.Storage == api.StorageMemory {
			e.memory.Remove(st.stored)
		}
	}
	s.shared.engines = slices.DeleteFunc(s.shared.engines, func(other *engine) bool { return other == e })
}
