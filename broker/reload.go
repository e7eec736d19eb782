package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"vigil/broker/internal/closing"
)

// Reload replaces the configuration of a running broker. Clients that are still allowed stay
// connected and lose no message. The broker closes the connections of these clients:
//
//   - clients whose user no longer exists, is in another account, or has another password
//   - clients with more subscriptions than they may have now
//   - the newest clients, if the broker or an account has more than its MaxConnections
//   - the clients that use most memory, if all clients together exceed MemoryBudget
//
// If a subscription is no longer permitted, the broker ends it and sends an -ERR to the client.
//
// The broker connects to new LeafRemotes, and disconnects from those that were removed. It reconnects if the
// settings or the login of a remote have changed. New certificates apply to the next connection.
// The broker closes the connection of a leaf node if its user has changed in any way. The address of LeafPort
// cannot change.
//
// PingInterval, PingMax, MaxPending and WriteDeadline apply only to new connections. Host, Port, Name
// and the fields for monitoring cannot change. If one of them does, or if cfg is invalid, Reload
// returns a [*ConfigError], and the old configuration stays in effect. Reload ignores Listener,
// Listeners, Participants, OnReload and Logger. Participants keep the MemoryBudget with which the broker was
// started. After Shutdown, Reload returns an error.
//
// If the broker has logins, Reload also refuses a Config without any settings. It probably comes
// from an empty file, and would let every client connect. See File.Reread of package
// vigil/broker/conf.
func (b *Broker) Reload(cfg Config) error {
	empty := cfg.isEmpty()
	cfg = cfg.WithDefaults()
	b.reloading.Lock()
	defer b.reloading.Unlock()
	if b.isClosing() {
		return fmt.Errorf("broker: reload: %w", errNotReady)
	}
	old := b.settings.Load()
	if empty && old.logins != nil {
		return &ConfigError{errEmptyConfig}
	}
	if err := errors.Join(cfg.validate(), old.checkUnchanged(&cfg)); err != nil {
		return &ConfigError{err}
	}
	b.accounts.configure(&cfg)
	s := newSettings(cfg, &b.accounts, &b.handshakes)
	b.settings.Store(s)
	b.liveness.Configure(cfg.heartbeat())
	b.reauthorizeLocked(s)
	b.reauthorizeLeafNodes(s)
	b.updateLeaves(cfg.LeafRemotes)
	b.forgetUnusedAccounts(s)
	b.closeSurplus(s.MaxConnections)
	b.memory.SetLimit(s.MemoryBudget)
	b.memory.Check()
	b.log.Info("configuration reloaded")
	if old.logins != nil && s.logins == nil {
		b.log.Warn("the new configuration has no logins: every client may connect, and do everything")
	}
	return nil
}

var errEmptyConfig = errors.New("broker: reload refused: the configuration is empty, so every client could connect; is the file empty?")

// isEmpty reports whether c has no settings except addresses, listeners, Logger, OnReload and Participants.
func (c Config) isEmpty() bool {
	c.Host, c.MonitorHost, c.Listener, c.Listeners, c.Logger, c.Participants, c.OnReload = "", "", nil, nil, nil, nil, nil
	return reflect.ValueOf(c).IsZero()
}

// reauthorizeAll authenticates all clients again with the same settings. It is called after a
// [Registrar] has changed its accounts.
func (b *Broker) reauthorizeAll() {
	b.reloading.Lock()
	defer b.reloading.Unlock()
	// A client that is logging in repeats its login if the pointer has changed, see client.login.
	s := *b.settings.Load()
	b.settings.Store(&s)
	b.reauthorizeLocked(&s)
}

// reauthorizeLocked authenticates all clients with the logins of s. The caller holds b.reloading.
func (b *Broker) reauthorizeLocked(s *settings) {
	clients := slices.DeleteFunc(b.snapshot(), func(c *client) bool { return c.rejected || !c.reauthorize(s) })
	b.accounts.invalidateRoutes() // they depend on the old permissions
	for _, c := range clients {
		c.RemoveForbiddenSubs()
	}
	closeAccountSurplus(clients)
	b.reloadAccounts()
	b.announceLinks()
}

// checkUnchanged returns an error if cfg changes a field that cannot change while the broker runs.
func (s *settings) checkUnchanged(cfg *Config) error {
	for _, field := range []struct {
		name     string
		was, now any
	}{
		{"Host", s.Host, cfg.Host},
		{"Port", s.Port, cfg.Port},
		{"Name", s.Name, cfg.Name},
		{"MonitorHost", s.MonitorHost, cfg.MonitorHost},
		{"MonitorPort", s.MonitorPort, cfg.MonitorPort},
		{"MonitorTLS", s.MonitorTLS, cfg.MonitorTLS},
		{"MonitorPath", s.MonitorPath, cfg.MonitorPath},
		{"LeafPort", s.LeafPort.address(), cfg.LeafPort.address()},
	} {
		if s.Listener != nil && (field.name == "Host" || field.name == "Port") {
			continue // not used with a Listener
		}
		if field.was != field.now {
			return fmt.Errorf("broker: reload: %s cannot change from %v to %v while the broker runs", field.name, field.was, field.now)
		}
	}
	return nil
}

// reauthorize authenticates the client by new settings, and closes its connection if it is no
// longer allowed. If the client logs in at the same time, its read loop detects that the settings
// have changed, and authenticates it again.
func (c *client) reauthorize(s *settings) (stays bool) {
	old, creds := c.identity.Load(), c.loginCredentials.Load()
	id := s.initialIdentity // the client's new identity
	if state := c.conn.TLSState(); state != nil && s.TLS != nil && !s.TLS.allowsCert(state) {
		c.closeAfterOutput(closing.TLSFailed)
		return false
	}
	switch {
	case s.logins == nil || creds == nil && (old.mustLogIn || c.Watch.AwaitsFirstOp()):
		// There are no logins, or the client has not logged in yet.
	case creds == nil: // the client connected when there were no logins
		c.closeWithErr(closing.TextAuthorization, closing.Unauthorized)
		return false
	default:
		u := s.logins.users[old.name()]
		if u == nil && old.name() != "" && s.logins.login == nil { // the user was removed
			c.closeAfterOutput(closing.ClientClosed) // without an -ERR, as in nats-server
			return false
		}
		// If the user has the same password or key as before, it need not be checked again.
		sameProof := u != nil && old.user != nil && !creds.empty() && !s.logins.mapUsers && sameLogin(old.user, u)
		if !sameProof || u.expired() {
			var err error
			if u, err = s.logins.authenticate(context.Background(), creds); err != nil {
				c.closeWithErr(rejection(err))
				return false
			}
		}
		id = s.identityFor(u, &c.broker.accounts)
	}
	if id.account != old.account {
		c.closeAfterOutput(closing.ClientClosed) // the client will reconnect, and then be in the other account
		return false
	}
	replaced := c.replaceIdentity(old, id)
	if !replaced {
		return true // the client has just logged in
	}
	c.setExpiry(id)
	if id.MaxSubscriptions < old.MaxSubscriptions && c.CountSubs() > id.MaxSubscriptions {
		c.closeWithErr(closing.TextMaxSubscriptions, closing.TooManySubs)
		return false
	}
	return true
}

// rejection returns the -ERR text and the close reason for a client that the new configuration no longer allows.
func rejection(err error) (string, closing.Reason) {
	switch {
	case errors.Is(err, ErrRevoked):
		return closing.TextRevoked, closing.UserRevoked
	case errors.Is(err, ErrAccountExpired):
		return closing.TextAccountExpired, closing.UserExpired
	}
	return closing.TextAuthorization, closing.Unauthorized
}

// forgetUnusedAccounts frees the memory of accounts that a reload has removed.
func (b *Broker) forgetUnusedAccounts(s *settings) {
	removed := b.accounts.removeUnused(s)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range removed {
		delete(b.closed.byAccount, name)
	}
}

// closeSurplus closes the newest connections if there are more than limit.
func (b *Broker) closeSurplus(limit int) {
	b.mu.Lock()
	clients := b.connectedLocked("")
	b.mu.Unlock()
	limit = max(limit, 0)
	if len(clients) <= limit {
		return
	}
	slices.SortFunc(clients, func(x, y *client) int { return cmp.Compare(x.ID, y.ID) })
	for _, c := range clients[limit:] {
		c.closeWithErr(closing.TextMaxConnections, closing.TooManyClients)
	}
}

// closeAccountSurplus closes the newest of the clients in each account that has more than its limit.
func closeAccountSurplus(clients []*client) {
	slices.SortFunc(clients, func(x, y *client) int { return cmp.Compare(x.ID, y.ID) })
	counts := make(map[*accountState]int)
	for _, c := range clients {
		id := c.identity.Load()
		if id.maxAccountConns == 0 || id.mustLogIn {
			continue
		}
		if counts[id.account]++; counts[id.account] > id.maxAccountConns {
			c.closeWithErr(closing.TextAccountConnections, closing.AccountFull)
		}
	}
}
