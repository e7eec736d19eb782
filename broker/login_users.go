package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"vigil/broker/internal/permit"
)

// logins authenticates clients with Config.Users and Config.Login. If clients need no
// login, settings.logins is nil.
type logins struct {
	users map[string]*User // by name
	// noAuthUser is the user of clients without credentials. If it is nil, they are
	// refused.
	noAuthUser *User
	login      Login
	timeout    time.Duration // Config.AuthTimeout
	// decoy is the Proof that is checked if a client gives an unknown name. So the answer
	// takes as long as for a wrong password, and does not show which names exist.
	decoy Proof
	// slow is set if some logins need a slow check, such as bcrypt. checked has the
	// results for passwords that were checked before.
	slow    bool
	checked *checkedPasswords
	// nonce is set if INFO must contain a nonce for clients to sign.
	nonce bool
	// mapUsers is set if a client's certificate determines its user, see TLS.MapUsers.
	// certSubjects has the parsed names of users whose names are certificate subjects.
	mapUsers     bool
	certSubjects map[string]distinguishedName
}

// newLogins returns the logins for a Config, or nil if clients need no login.
func newLogins(cfg *Config) *logins {
	if cfg.Users == nil && cfg.Login == nil {
		return nil
	}
	l := &logins{
		users: make(map[string]*User, len(cfg.Users)), login: cfg.Login, timeout: cfg.AuthTimeout, slow: cfg.Login != nil,
		decoy: Password(""), checked: newCheckedPasswords(), mapUsers: cfg.TLS != nil && cfg.TLS.MapUsers,
	}
	_, l.nonce = cfg.Login.(Challenger)
	for i := range cfg.Users {
		u := &cfg.Users[i]
		l.users[u.Name] = u
		if _, ok := u.Proof.(Challenger); ok {
			l.nonce = true
		}
		if isSlow(u.Proof) {
			l.slow, l.decoy = true, u.Proof
		}
	}
	if l.mapUsers {
		l.certSubjects = make(map[string]distinguishedName)
		for name := range l.users {
			if subject := parseSubject(name); subject != nil {
				l.certSubjects[name] = subject
			}
		}
	}
	if cfg.NoAuthUser != "" {
		l.noAuthUser = l.users[cfg.NoAuthUser]
	}
	return l
}

// isSlow reports whether a proof may take longer than comparing strings or checking a
// signature.
func isSlow(p Proof) bool {
	switch p.(type) {
	case nil, Password, NoPassword, Token, Challenger:
		return false
	}
	return true
}

// effort is how much work it is to check a login. It determines when the login is
// checked.
type effort int

const (
	quick      effort = iota // so little that other clients are not delayed
	slowHash                 // comparing a password with a hash
	slowLast                 // like slowHash, but the client will probably fail: it must wait for the others
	slowOther                // a custom Proof, or the JWTs of an operator
	slowCall                 // a custom Login, which may wait for a database, or compare a hash
	knownWrong               // none: the password was checked before, and is wrong
)

// effort returns the effort for a login with the credentials c. For an unknown name, the
// effort is the same as for a user with a password hash.
func (l *logins) effort(c *Credentials) effort {
	if !l.slow || l.isNoAuthUser(c) {
		return quick
	}
	u := l.claimedUser(c)
	switch {
	case l.byCertificate(c) && (u == nil || u.Proof == nil): // there is no Proof to check
		return quick
	case l.isForLogin(c):
		if _, checksJWTs := l.login.(operatorLogin); checksJWTs {
			return slowOther
		}
		return slowCall
	case !isSlow(l.proofOf(u)):
		return quick
	}
	if _, ok := l.proofOf(u).(Hasher); !ok {
		return slowOther
	}
	correct, known := l.checked.known(u, c)
	switch {
	case correct:
		return quick
	case known: // and not correct
		return knownWrong
	case u == nil || l.checked.failedLately(u, c.IP, time.Now()):
		return slowLast
	}
	return slowHash
}

// The reasons for refusing a login. They are logged, and not sent to the client.
var (
	errNoSuchUser     = errors.New("unknown user, or wrong password, token or signature")
	errExpired        = errors.New("the user has expired")
	errConnectionType = errors.New("the user may not use this connection type")
	errCertificate    = errors.New("the client's certificate names no user")
)

// authenticate returns the user of a client with the credentials c, or the reason why the
// login is refused.
func (l *logins) authenticate(ctx context.Context, c *Credentials) (*User, error) {
	u, err := l.find(ctx, c)
	switch {
	case err != nil:
		return nil, err
	case !u.allowsType(c.Type):
		return nil, errConnectionType
	case u.expired():
		return nil, errExpired
	}
	return u, nil
}

// allowsType reports whether the user may use a connection type.
func (u *User) allowsType(kind string) bool {
	return len(u.ConnectionTypes) == 0 || slices.Contains(u.ConnectionTypes, kind)
}

// expired reports whether the user has expired.
func (u *User) expired() bool {
	at, _ := u.expiry()
	return !at.IsZero() && !time.Now().Before(at)
}

// find returns the user for whom the credentials c are valid. It does not check whether
// the user may use this connection type, or has expired.
func (l *logins) find(ctx context.Context, c *Credentials) (*User, error) {
	if l.isNoAuthUser(c) {
		return l.noAuthUser, nil
	}
	u := l.claimedUser(c)
	if l.byCertificate(c) { // if the user has a Proof, the client must satisfy it, too
		if u == nil || u.Proof != nil && !l.proves(u, c) {
			return nil, errCertificate
		}
		return u, nil
	}
	if l.login == nil || u != nil { // without a Config.Login, or for a name in Config.Users
		// proves is called even without a user or Proof, so that every refusal takes
		// the same time.
		if proved := l.proves(u, c); !proved || u == nil || u.Proof == nil {
			return nil, errNoSuchUser
		}
		return u, nil
	}
	u, err := l.login.Login(ctx, c)
	if err == nil && u == nil {
		err = errNoSuchUser
	}
	return u, err
}

// isForLogin reports whether Config.Login checks the client.
func (l *logins) isForLogin(c *Credentials) bool {
	return l.login != nil && !l.byCertificate(c) && l.claimedUser(c) == nil
}

// byCertificate reports whether the client's certificate determines its user.
func (l *logins) byCertificate(c *Credentials) bool { return l.mapUsers && c.Type == TypeStandard }

// isNoAuthUser reports whether the client gives no credentials, and so is logged in as
// Config.NoAuthUser.
func (l *logins) isNoAuthUser(c *Credentials) bool {
	return l.noAuthUser != nil && c.empty() && !l.byCertificate(c)
}

// claimedUser returns the user whose name the client gives, or nil if the name is
// unknown. The user's Proof is not checked yet.
func (l *logins) claimedUser(c *Credentials) *User {
	if l.byCertificate(c) {
		if c.TLS == nil || len(c.TLS.PeerCertificates) == 0 {
			return nil
		}
		return l.userOfCert(c.TLS.PeerCertificates[0], func(u *User) bool { return u.allowsType(c.Type) })
	}
	u := l.users[c.name()]
	if u == nil && c.Token != "" {
		u = l.users[""] // the user for clients that give only a token
	}
	return u
}

// proofOf returns the Proof of a user. Without a user or Proof, it returns the decoy, so
// that the check takes as long as for a real user.
func (l *logins) proofOf(u *User) Proof {
	if u == nil || u.Proof == nil {
		return l.decoy
	}
	return u.Proof
}

// proves reports whether the credentials c satisfy the Proof of a user. It remembers the
// result of a [Hasher].
func (l *logins) proves(u *User, c *Credentials) bool {
	proof := l.proofOf(u)
	if _, ok := proof.(Hasher); !ok {
		return proof.Proves(c)
	}
	correct, known := l.checked.known(u, c)
	if !known {
		correct = proof.Proves(c)
		l.checked.remember(u, c, correct, time.Now())
	}
	return correct
}

// name returns the name that the client gives: its NKey or user name.
func (c *Credentials) name() string { return cmp.Or(c.NKey, c.User) }

// empty reports whether the client has given no credentials.
func (c *Credentials) empty() bool {
	return c.User == "" && c.Password == "" && c.Token == "" && c.NKey == "" && c.JWT == ""
}

// keepPassword records that the password in c is correct, if the client has logged in with it as old, and the
// user's hash is unchanged. So a reload does not repeat the slow comparison.
func (l *logins) keepPassword(old *identity, c *Credentials) {
	u := l.users[old.name()]
	wasCompared := old.inUsers && !c.empty() // Config.Login and Config.NoAuthUser ignore the Proof
	if u == nil || !wasCompared {
		return
	}
	if _, hashes := u.Proof.(Hasher); hashes && reflect.DeepEqual(old.user.Proof, u.Proof) {
		l.checked.remember(u, c, true, time.Now())
	}
}

// connectionTypes are all types that nats-server has. This broker supports only some of
// them. A configuration may contain the others, but a user with only such types cannot
// connect.
var connectionTypes = []string{TypeStandard, TypeWebSocket, TypeLeafNode, "LEAFNODE_WS", "MQTT", "MQTT_WS", typeInProcess}

// validateLogins returns the first error in c's users and accounts.
func (c *Config) validateLogins() error {
	names := make(map[string]bool, len(c.Users))
	for i := range c.Users {
		u := &c.Users[i]
		if names[u.Name] {
			return fmt.Errorf("broker: Users: %q is defined twice", u.Name)
		}
		names[u.Name] = true
		// NoAuthUser may have an empty password: clients without credentials are logged
		// in as this user anyway.
		if p, ok := u.Proof.(interface{ Validate() error }); ok && (u.Name != c.NoAuthUser || u.Name == "") {
			if err := p.Validate(); err != nil {
				return fmt.Errorf("broker: Users: %q: %w", u.Name, err)
			}
		}
		if err := u.Permissions.validate(); err != nil {
			return fmt.Errorf("broker: Users: %q: %w", u.Name, err)
		}
		for _, kind := range u.ConnectionTypes {
			if !slices.Contains(connectionTypes, kind) {
				return fmt.Errorf("broker: Users: %q: ConnectionTypes: %q: want one of %q", u.Name, kind, connectionTypes)
			}
		}
	}
	if c.NoAuthUser != "" && !names[c.NoAuthUser] {
		return fmt.Errorf("broker: NoAuthUser %q is not in Users", c.NoAuthUser)
	}
	if err := c.validateAccounts(); err != nil {
		return err
	}
	if c.AuthTimeout < 0 {
		return fmt.Errorf("broker: AuthTimeout %v: must be positive, or 0 for the default", c.AuthTimeout)
	}
	return nil
}

// newPermissions returns p in the form that is quick to check. nil stays nil.
func newPermissions(p *Permissions) *permit.Permissions {
	if p == nil {
		return nil
	}
	return permit.New(permit.Subjects(p.Publish), permit.Subjects(p.Subscribe), (*permit.Responses)(p.Responses))
}

// validate returns an error for the first invalid permission.
func (p *Permissions) validate() error {
	if p == nil {
		return nil
	}
	for _, list := range []struct {
		name     string
		patterns []string
		queues   bool // the permissions may have queue groups
	}{
		{"Publish.Allow", p.Publish.Allow, false},
		{"Publish.Deny", p.Publish.Deny, false},
		{"Subscribe.Allow", p.Subscribe.Allow, true},
		{"Subscribe.Deny", p.Subscribe.Deny, true},
	} {
		for _, text := range list.patterns {
			if err := permit.CheckRule(text, list.queues); err != nil {
				return fmt.Errorf("%s: %w", list.name, err)
			}
		}
	}
	return nil
}
