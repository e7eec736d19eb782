package broker

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"sync/atomic"
	"time"

	"vigil/broker/internal/stale"
	"vigil/broker/internal/transport"
)

// settings are a Config, and values that are computed from it. They never change: Reload replaces
// them.
type settings struct {
	cfg      Config // with its defaults
	explicit explicitFields
	logins   *logins // nil if clients need no login
	// leafLogins are the logins of Config.LeafPort. If leaf nodes need none, they all are leafGuest.
	leafLogins *logins
	leafGuest  *User
	// clientTLS and leafTLS are for Config.TLS and LeafPort.TLS, or nil.
	clientTLS, leafTLS *transport.TLSPolicy
	// initialIdentity is the identity of new clients. If clients need no login, they keep it.
	initialIdentity *identity
	identities      map[*User]*identity // of Config.Users and LeafPort.Users
	loaded          time.Time           // for monitoring
	limits          map[string]Limits   // of accounts, by name
}

// explicitFields records which timeouts of a Config the user has set. Only their defaults give a busy client more time.
type explicitFields struct{ pings, writeDeadline bool }

// explicit must be called before WithDefaults.
func (c Config) explicit() explicitFields {
	return explicitFields{pings: c.PingInterval != 0 || c.PingMax != 0, writeDeadline: c.WriteDeadline != 0}
}

func (s *settings) pings() stale.Pings {
	return stale.Pings{Heartbeat: s.cfg.heartbeat(), AreExplicit: s.explicit.pings}
}

// liveSettings has the current settings of a broker.
type liveSettings struct{ atomic.Pointer[settings] }

// cfg returns the current configuration.
func (l *liveSettings) cfg() *Config { return &l.Load().cfg }

// newSettings computes the settings for a Config. It adds the accounts of its users to accounts.
func newSettings(cfg Config, explicit explicitFields, accounts *accounts, h *handshakes) *settings {
	s := &settings{cfg: cfg, explicit: explicit, loaded: time.Now().UTC(), identities: make(map[*User]*identity, len(cfg.Users)), limits: make(map[string]Limits)}
	for _, a := range cfg.Accounts {
		if a.Limits != (Limits{}) {
			s.limits[a.Name] = a.Limits
		}
	}
	s.initialIdentity = s.identityFor(nil, accounts)
	if s.logins = newLogins(&s.cfg); s.logins != nil {
		s.initialIdentity.mustLogIn = true
		for _, u := range s.logins.users {
			s.identities[u] = s.identityFor(u, accounts)
			s.identities[u].inUsers = true
		}
	}
	s.addLeafLogins(accounts)
	s.clientTLS = cfg.TLS.policy(h)
	if cfg.LeafPort != nil {
		s.leafTLS = cfg.LeafPort.TLS.policy(h)
	}
	return s
}

// identityFor returns the identity for a user. u is nil for a client without a login.
func (s *settings) identityFor(u *User, accounts *accounts) *identity {
	if id := s.identities[u]; id != nil {
		return id
	}
	id := &identity{user: u}
	var userLimits Limits
	account := GlobalAccount
	if u != nil {
		userLimits, account, id.Permissions = u.Limits, cmp.Or(u.Account, GlobalAccount), newPermissions(u.Permissions)
	}
	accountLimits := s.limits[account]
	if u != nil && u.AccountLimits != (Limits{}) {
		accountLimits = u.AccountLimits
	}
	id.account = accounts.findOrCreate(account)
	id.Table, id.MaxSubTokens = id.account.Table, s.cfg.MaxSubTokens
	// An AccountFinder's rules come from accounts.load. Those of a slow login could replace newer ones.
	if _, finds := s.cfg.Login.(AccountFinder); u != nil && u.AccountRules != nil && !finds {
		hasChanged := accounts.setRules(account, u.AccountRules)
		if hasChanged {
			accounts.rulesChanged()
		}
	}
	id.maxPayload = lowestLimit(s.cfg.MaxPayload, userLimits.MaxPayload, accountLimits.MaxPayload)
	id.MaxSubscriptions = lowestLimit(s.cfg.MaxSubscriptions, userLimits.MaxSubscriptions, accountLimits.MaxSubscriptions)
	id.maxAccountConns, id.maxUserConns = accountLimits.MaxConnections, userLimits.MaxConnections
	return id
}

// loginTimeout returns how much time a new client has to log in. If clients need no login, it is
// the time until the first operation of the client is complete. 0 or less is no limit.
func (s *settings) loginTimeout() time.Duration {
	if s.logins != nil {
		return s.cfg.AuthTimeout
	}
	return s.cfg.HandshakeTimeout
}

// lowestLimit returns the lowest of several limits. In others, 0 means no limit. A negative value
// means that nothing is allowed: the result is then 0.
func lowestLimit(limit int, others ...int) int {
	for _, other := range others {
		if other != 0 {
			limit = min(limit, max(other, 0))
		}
	}
	return limit
}

// nonceFor returns the nonce for a new client, "" if no user needs one.
func (s *settings) nonceFor() string {
	if s.logins == nil || !s.logins.nonce {
		return ""
	}
	return newNonce()
}

// newNonce returns a random text that a client must sign with its key to log in. It has the same
// form as nats-server's.
func newNonce() string {
	b := make([]byte, 11)
	rand.Read(b) // never fails: crypto/rand ends the program instead
	return base64.RawURLEncoding.EncodeToString(b)
}

// addLeafLogins sets s.leafLogins or s.leafGuest. s.logins must be set before.
func (s *settings) addLeafLogins(accounts *accounts) {
	switch p := s.cfg.LeafPort; {
	case p == nil:
	case p.Users != nil:
		s.leafLogins = newLogins(&Config{Users: p.Users})
		for _, u := range s.leafLogins.users {
			s.identities[u] = s.identityFor(u, accounts)
		}
	case s.logins != nil:
		s.leafLogins = s.logins
	default:
		s.leafGuest = &User{Account: p.Account}
		s.identities[s.leafGuest] = s.identityFor(s.leafGuest, accounts)
	}
}

// checkUnchanged returns an error if cfg changes a field that cannot change while the broker runs.
func (s *settings) checkUnchanged(cfg *Config) error {
	for _, field := range []struct {
		name     string
		was, now any
	}{
		{"Host", s.cfg.Host, cfg.Host},
		{"Port", s.cfg.Port, cfg.Port},
		{"Name", s.cfg.Name, cfg.Name},
		{"MonitorHost", s.cfg.MonitorHost, cfg.MonitorHost},
		{"MonitorPort", s.cfg.MonitorPort, cfg.MonitorPort},
		{"MonitorTLS", s.cfg.MonitorTLS, cfg.MonitorTLS},
		{"MonitorPath", s.cfg.MonitorPath, cfg.MonitorPath},
		{"LeafPort", s.cfg.LeafPort.address(), cfg.LeafPort.address()},
	} {
		if s.cfg.Listener != nil && (field.name == "Host" || field.name == "Port") {
			continue // not used with a Listener
		}
		if field.was != field.now {
			return fmt.Errorf("broker: reload: %s cannot change from %v to %v while the broker runs", field.name, field.was, field.now)
		}
	}
	return nil
}
