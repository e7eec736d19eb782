package broker

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/delivery"
	"vigil/broker/internal/transport"
	"vigil/internal/wire"
)

// identity is the user that a client has logged in as, with its account, permissions and limits.
// Clients with the same user may share an identity, so its fields never change. Instead, a client
// gets another identity.
type identity struct {
	user    *User // nil without a login
	account *accountState
	// Grant has the permissions, and the lowest of the limits for subscriptions: that of the broker, the account or the user.
	delivery.Grant
	// mustLogIn is set for a client that has not logged in yet.
	mustLogIn bool
	// maxPayload is the lowest of these three limits, too. 0 allows only empty messages.
	maxPayload int
	// These limit the connections of the account and of the user. 0 is no limit, and a negative
	// value allows none.
	maxAccountConns, maxUserConns int
}

// name returns the user's name, "" without a login.
func (id *identity) name() string {
	if id.user == nil {
		return ""
	}
	return id.user.Name
}

// settings are a Config, and values that are computed from it. They never change: Reload replaces
// them.
type settings struct {
	Config
	logins *logins // nil if clients need no login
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

// newSettings computes the settings for a Config. It adds the accounts of its users to accounts.
func newSettings(cfg Config, accounts *accounts, h *handshakes) *settings {
	s := &settings{Config: cfg, loaded: time.Now().UTC(), identities: make(map[*User]*identity, len(cfg.Users)), limits: make(map[string]Limits)}
	for _, a := range cfg.Accounts {
		if a.Limits != (Limits{}) {
			s.limits[a.Name] = a.Limits
		}
	}
	s.initialIdentity = s.identityFor(nil, accounts)
	if s.logins = newLogins(&s.Config); s.logins != nil {
		s.initialIdentity.mustLogIn = true
		for _, u := range s.logins.users {
			s.identities[u] = s.identityFor(u, accounts)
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
	id.account = accounts.table(account)
	id.Table, id.MaxSubTokens = id.account.Table, s.MaxSubTokens
	// An AccountFinder's rules come from loadAccounts. Those of a slow login could replace newer ones.
	if _, finds := s.Login.(AccountFinder); u != nil && u.AccountRules != nil && !finds {
		accounts.setRules(account, u.AccountRules)
	}
	id.maxPayload = lowestLimit(s.MaxPayload, userLimits.MaxPayload, accountLimits.MaxPayload)
	id.MaxSubscriptions = lowestLimit(s.MaxSubscriptions, userLimits.MaxSubscriptions, accountLimits.MaxSubscriptions)
	id.maxAccountConns, id.maxUserConns = accountLimits.MaxConnections, userLimits.MaxConnections
	return id
}

// loginTimeout returns how much time a new client has to log in. If clients need no login, it is
// the time until the first operation of the client is complete. 0 or less is no limit.
func (s *settings) loginTimeout() time.Duration {
	if s.logins != nil {
		return s.AuthTimeout
	}
	return s.HandshakeTimeout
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

// newNonce returns a random text that a client must sign with its key to log in. It has the same
// form as nats-server's.
func newNonce() string {
	b := make([]byte, 11)
	rand.Read(b) // never fails: crypto/rand ends the program instead
	return base64.RawURLEncoding.EncodeToString(b)
}

// loginState is the part of a client that concerns its login.
type loginState struct {
	// identity is the client's current identity. loginCredentials are the credentials with which
	// the client has logged in. They are nil if it did not log in.
	identity         atomic.Pointer[identity]
	loginCredentials atomic.Pointer[Credentials]
	nonce            string // sent in the first INFO; never changes
	// visitor has the credentials that a Visitor has returned, for example from the cookies of a
	// WebSocket request. It is nil for other connections and never changes.
	visitor *Credentials

	// inUse is the identity with which the read loop works. After a reload, it changes with the next batch.
	inUse *identity
	// mustLogIn is set while the client has to log in before anything else. pending is a login that
	// is being checked, or nil. Both belong to the read loop.
	mustLogIn bool
	pending   *pendingLogin
	// connectEventSent is set when the system account was sent a CONNECT event for the client. It
	// belongs to the read loop.
	connectEventSent bool

	// Broker.connCounts counts the client for the user and account of countedAs. It is nil before
	// the client is counted. Broker.mu guards it.
	countedAs *identity
}

// beginWithoutConnect is called before each operation of a client that has not logged in yet. first
// is the first byte of the operation. For a CONNECT, beginWithoutConnect does nothing. For any
// other operation, it logs the client in as Config.NoAuthUser, or refuses the client if there is no
// such user.
func (c *client) beginWithoutConnect(first byte) *closing.Violation {
	if first|0x20 == 'c' { // CONNECT, in lower or upper case
		return nil
	}
	if s := c.broker.settings.Load(); s.logins != nil && s.logins.noAuthUser != nil {
		c.SkipConnect()
		return c.login()
	}
	return loginRefused(errors.New("the client did not send CONNECT first"))
}

// loginRefused returns the protocol error for a refused login. The client does not learn the cause.
func loginRefused(cause error) *closing.Violation {
	if isTimeout(cause) {
		return &closing.Violation{Text: closing.TextAuthTimeout, Cause: cause}
	}
	return &closing.Violation{Text: closing.TextAuthorization, Cause: cause}
}

// login authenticates the client and sets its identity. The read loop calls it after a CONNECT. If
// the login needs a slow check, login returns the special value pending, and must be called again
// later.
func (c *client) login() *closing.Violation {
	b := c.broker
	for { // usually once, but again if a Reload has replaced the settings in the meantime
		s := b.settings.Load()
		id := s.initialIdentity
		if s.logins != nil {
			creds := c.credentials()
			u, err := c.authenticate(s.logins, creds)
			if err == errPending {
				return pending
			}
			if err != nil {
				c.logRefused(creds, err)
				// For monitoring, which also shows refused clients.
				o := c.Options()
				c.connectInfo.CompareAndSwap(nil, &connectInfo{o.Name, o.Lang, o.Version, userOf(o)})
				return loginRefused(err)
			}
			c.loginCredentials.Store(creds)
			id = s.identityFor(u, &b.accounts)
			c.loadAccount(s, id.account.name)
		}
		if id.MaxSubscriptions == 0 {
			return &closing.Violation{Text: closing.TextMaxSubscriptions, Cause: errors.New("the account or the user may have no subscriptions")}
		}
		if !b.countConn(c, id) {
			return &closing.Violation{Text: closing.TextAccountConnections, Cause: errors.New("the account or the user has reached its maximum number of connections")}
		}
		c.setIdentity(id)
		if b.settings.Load() == s {
			c.setExpiry(id)
			return nil
		}
		// A concurrent Reload may have checked the client's old identity: repeat the login with the
		// new settings.
	}
}

// maxRefusedLogs is how many refused logins are logged per second, and how many denied subjects.
// Without a limit, a client could fill the disk with log records.
const maxRefusedLogs = 10

// logRefused logs a refused login, unless there were too many in this second.
func (c *client) logRefused(creds *Credentials, why error) {
	if b := c.broker; b.refusedLogins.Allow(maxRefusedLogs, time.Now()) {
		b.log.Warn("login refused", "remote", c.remote, "as", fmt.Sprintf("%.80s", creds.String()), "error", why)
	}
}

// LogDenied logs that the client may not publish or subscribe to a subject, unless there were too many
// such records in this second.
func (c *client) LogDenied(operation string, subject []byte) {
	if b := c.broker; b.deniedSubjects.Allow(maxRefusedLogs, time.Now()) {
		b.log.Warn("not allowed to "+operation, append(c.logAttrs(), "subject", string(subject[:min(len(subject), maxInfoText)]))...)
	}
}

// credentials returns the credentials from the client's CONNECT and its TLS connection. If the
// client has a [Visitor], its credentials are used where the CONNECT has none.
func (c *client) credentials() *Credentials {
	o := c.Options()
	ip, _ := c.address()
	creds := &Credentials{
		User: o.User, Password: o.Pass, Token: o.AuthToken, NKey: o.NKey, JWT: o.JWT, Signature: o.Signature,
		Nonce: c.nonce, Type: c.connType, IP: ip,
	}
	creds.TLS = c.conn.TLSState()
	if v := c.visitor; v != nil {
		for _, field := range []struct {
			connect *string
			visitor string
		}{{&creds.User, v.User}, {&creds.Password, v.Password}, {&creds.Token, v.Token}, {&creds.JWT, v.JWT}} {
			*field.connect = cmp.Or(*field.connect, field.visitor)
		}
		creds.TLS = v.TLS
	}
	return creds
}

// setIdentity gives the client another identity. Only its read loop may call it, and the client
// must have no subscriptions: a second CONNECT removes them.
func (c *client) setIdentity(id *identity) {
	c.SetGrant(&id.Grant) // first, so that replaceIdentity never finds the new identity with the old grant
	c.identity.Store(id)
	c.useIdentity(id)
}

// replaceIdentity replaces an identity by another one in the same account. Any goroutine may call it. It returns false
// if the client has logged in again meanwhile.
func (c *client) replaceIdentity(old, id *identity) bool {
	replaced := c.identity.CompareAndSwap(old, id)
	if replaced {
		c.ReplaceGrant(&old.Grant, &id.Grant)
	}
	return replaced
}

// useIdentity copies the permissions and limits of an identity to the parts of the client that the
// read loop uses.
func (c *client) useIdentity(id *identity) {
	c.mustLogIn = id.mustLogIn
	// For the parser, 0 is the default, and -1 allows only empty messages.
	c.parser.MaxPayload, c.parser.MaxControlLine = cmp.Or(id.maxPayload, -1), c.broker.cfg().MaxControlLine
	c.inUse = id
	c.UseGrant(&id.Grant)
}

// countConn counts the client's connection for the account and the user of id. It returns false if
// one of them already has as many connections as allowed.
func (b *Broker) countConn(c *client, id *identity) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.uncountConnLocked(c)
	account := connCountKey{account: id.account.name}
	user := connCountKey{id.account.name, id.name()}
	accountFull := id.maxAccountConns != 0 && b.connCounts[account] >= id.maxAccountConns
	userFull := id.maxUserConns != 0 && b.connCounts[user] >= id.maxUserConns
	if accountFull || userFull {
		return false
	}
	b.connCounts[account]++
	if user != account { // they are the same without a user name
		b.connCounts[user]++
	}
	c.countedAs = id
	return true
}

// uncountConnLocked undoes countConn.
func (b *Broker) uncountConnLocked(c *client) {
	id := c.countedAs
	if id == nil {
		return
	}
	c.countedAs = nil
	account := connCountKey{account: id.account.name}
	for _, key := range []connCountKey{account, {id.account.name, id.name()}} {
		if b.connCounts[key]--; b.connCounts[key] == 0 {
			delete(b.connCounts, key)
		}
		if id.name() == "" {
			break // the second key is the same
		}
	}
}

// connCountKey selects a counter in Broker.connCounts. If user is set, the counter has the number
// of this user's connections, and otherwise that of the whole account.
type connCountKey struct{ account, user string }

// nonceFor returns the nonce for a new client, "" if no user needs one.
func (s *settings) nonceFor() string {
	if s.logins == nil || !s.logins.nonce {
		return ""
	}
	return newNonce()
}

// addLoginInfo sets the fields of INFO that describe logins and TLS.
func (s *settings) addLoginInfo(info *wire.InfoLine, c *client) {
	// A broker with logins sets auth_required, unless its NoAuthUser has a Proof. With a NoAuthUser
	// without a Proof, clients need no credentials either. But auth_required is then set, because
	// some clients send their credentials only if it is.
	info.AuthRequired = s.logins != nil && (s.logins.noAuthUser == nil || s.logins.noAuthUser.Proof == nil)
	info.Nonce = c.nonce
	if c.mayUseTLS(s) {
		// With HandshakeFirst and no InfoAfter, a client gets INFO only after the TLS handshake.
		info.TLSRequired = !s.TLS.AllowPlain || s.TLS.HandshakeFirst && s.TLS.InfoAfter == 0
		info.TLSAvailable = !info.TLSRequired
		info.TLSVerify = s.TLS.verifiesClients()
	}
}

func isTimeout(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }
