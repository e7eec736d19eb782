package broker

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"vigil/broker/internal/closing"
)

// User is a user that clients can log in as, with its permissions and limits.
type User struct {
	// Name is the name that clients give in CONNECT: a user name, or the public key "U…"
	// of an NKey. "" is for clients that give only a token. With [TLS].MapUsers it is a
	// name from the client's certificate: an e-mail address, a DNS name, a URI, or the
	// subject, such as "CN=alice,O=Example".
	Name string
	// Proof checks the client's credentials. It is a [Password], a [Token], or one of
	// package vigil/broker/login for bcrypt and NKeys. A user without a Proof can only
	// log in with a certificate, or as Config.NoAuthUser. [Start] and [Broker.Reload]
	// refuse an empty password, token or key, because the program may have read it from
	// an environment variable that is not set.
	Proof Proof
	// Account is the user's account. Clients see only the messages of their own account, and
	// those that it imports.
	// The default is [GlobalAccount].
	Account string
	// Permissions limit the subjects to which the user may publish and subscribe. If it
	// is nil, all subjects are allowed.
	Permissions *Permissions
	// Limits limit each of the user's connections, and their number.
	Limits Limits
	// AccountLimits, if not zero, replace the account's limits in Config.Accounts. They
	// are for a [Login] that gets users and their accounts from another source.
	AccountLimits Limits
	// AccountRules, if not nil, replace the account's rules in Config.Accounts. Like AccountLimits,
	// they are for a [Login]. The broker ignores them if the Login is an [AccountFinder].
	// Nil keeps the rules of an earlier login, and an empty value removes them. If Config.Accounts
	// names the account, [Broker.Reload] restores the rules from there until the Login answers
	// again, so messages can be lost. To avoid that, set its limits in AccountLimits.
	AccountRules *AccountRules
	// ConnectionTypes are the allowed types of connections, such as [TypeStandard] and
	// [TypeWebSocket]. If it is empty, all types are allowed.
	ConnectionTypes []string
	// Expires is when the user expires. Its connections are then closed with "User
	// Authentication Expired", and it cannot log in again. The zero time means never.
	Expires time.Time
	// AccountExpires is like Expires, for the user's account. The text is then "Account
	// Authentication Expired".
	AccountExpires time.Time
}

// expiry returns when the user or its account expires, and the -ERR text for that. The zero time
// means never. u may be nil.
func (u *User) expiry() (at time.Time, text string) {
	switch {
	case u == nil:
		return time.Time{}, closing.TextUserExpired
	case !u.AccountExpires.IsZero() && (u.Expires.IsZero() || u.AccountExpires.Before(u.Expires)):
		return u.AccountExpires, closing.TextAccountExpired
	}
	return u.Expires, closing.TextUserExpired
}

// Types of connections, with nats-server's names.
const (
	TypeStandard  = "STANDARD"
	TypeWebSocket = "WEBSOCKET"
	TypeLeafNode  = "LEAFNODE"
	typeInProcess = "IN_PROCESS"
)

// Limits apply in addition to the broker's own limits: the lowest value counts. 0 means
// no limit.
type Limits struct {
	// MaxPayload limits header and payload of a message, in bytes. With a negative value,
	// messages must be empty.
	MaxPayload int
	// MaxSubscriptions limits the subscriptions of a connection. With a negative value,
	// no client can connect, as with nats-server's limit of 0.
	MaxSubscriptions int
	// MaxConnections limits the number of connections at a time. With a negative value,
	// no client can connect.
	MaxConnections int
}

// Permissions define what a user may do.
type Permissions struct {
	// Publish has the subjects to which the user may publish.
	Publish Subjects
	// Subscribe has the subjects to which the user may subscribe. A subject may be
	// followed by a space and a queue group: "jobs.* workers" allows the user to
	// subscribe to jobs.* as a member of the group workers. The name of the group may
	// contain wildcards, too.
	Subscribe Subjects
	// Responses, if set, allow the user to publish to the reply subjects of messages that
	// it has received, like nats-server's allow_responses. If Publish.Allow is empty, the
	// user may then publish nothing else.
	Responses *Responses
}

// Subjects may contain wildcards. If Allow is empty, all subjects are allowed. Subjects
// that match Deny are never allowed. One entry must cover all of a subscription's subject:
// a.* neither allows nor denies a subscription to a.>. Denied messages are still left out.
type Subjects struct {
	Allow, Deny []string
}

// Responses limit the replies to one message.
type Responses struct {
	// Max is the number of replies. The default is 1; a negative value means no limit.
	Max int
	// Expires is how long replies are allowed after the message. The default is 2 min; a
	// negative value means no limit.
	Expires time.Duration
}

// Credentials are what a client logs in with. Printing or logging them does not show
// secrets.
type Credentials struct {
	User, Password string
	Token          string
	NKey           string // public key, "U…"
	JWT            string
	Signature      string // of Nonce, in base64url without padding
	// Nonce is the text that the client had to sign; "" if it had to sign nothing.
	Nonce string

	// Type is the type of the connection, such as [TypeStandard].
	Type string
	// IP is the client's address, or "" if it has none.
	IP string
	// TLS is nil if the client does not use TLS.
	TLS *tls.ConnectionState
}

// String names the user without any secrets.
func (c Credentials) String() string {
	switch {
	case c.NKey != "":
		return "nkey " + c.NKey
	case c.User != "" && c.User != c.Token: // a leaf node sends a token as the user, too
		return "user " + c.User
	case c.Token != "":
		return "a token"
	case c.JWT != "":
		return "a JWT"
	}
	return "nobody"
}

// Format writes the result of String for every verb.
func (c Credentials) Format(s fmt.State, _ rune) { _, _ = io.WriteString(s, c.String()) }

// MarshalText returns the result of String, also for JSON.
func (c Credentials) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// LogValue returns the result of String for package slog.
func (c Credentials) LogValue() slog.Value { return slog.StringValue(c.String()) }

// A Visitor is a connection from one of Config.Listeners that already has credentials of
// its client, for example from the cookies of a WebSocket request.
type Visitor interface {
	net.Conn
	// Shown returns these credentials, and the type of the connection in Type. If the
	// client's CONNECT contains credentials, too, those of the CONNECT are used.
	Shown() Credentials
}

// A Proof checks whether a client may log in as a user. It can be called concurrently. It
// must take the same time for wrong and correct secrets, and printing it must not show
// secrets.
//
// If a Proof has a method Validate() error, [Start] and [Broker.Reload] return its error.
type Proof interface {
	Proves(c *Credentials) bool
}

// A Login authenticates clients that are not in Config.Users, for example by their JWT.
// Up to 64 calls run at once, so a slow one delays only its own client, which has Config.AuthTimeout.
//
// A Login that hashes must remember the passwords that were right, and accept them without a
// hash or a wait. Otherwise a crowd can stay locked out: each call ends after its client has given
// up. A limit on the hashes at a time does not replace that memory. Remember each user's last wrong
// password, too, or devices that repeat an old one occupy all calls. Guesses that vary still can.
// Keep a keyed digest of the password and its stored hash, and never the password. The example in
// example_login_test.go does that:
//
//	hash, err := l.hashOf(ctx, c.User) // each time, so that a changed or removed password fails
//	if err != nil {
//		return nil, err
//	}
//	digest := l.digest(hash, c.Password) // HMAC-SHA256 with a random key
//	if l.right.has(c.User, digest) {
//		return &broker.User{Name: c.User}, nil
//	}
//	if l.wrong.has(c.User, digest) {
//		return nil, bcrypt.ErrMismatchedHashAndPassword
//	}
//	err = l.compare(hash, []byte(c.Password)) // slow
//	if err != nil {
//		l.wrong.set(c.User, digest)
//		return nil, err
//	}
//	l.right.set(c.User, digest)
//	return &broker.User{Name: c.User}, nil
//
// If a call takes over 2 s while the CPUs are overloaded, calls with the same credentials take
// turns for a minute: one runs for each CPU, and one more. That helps a crowd that shares a
// password, and slows a Login that merely waits so long in an overloaded program.
//
// Give its queries a timeout, because ctx has no deadline, and these still wait:
//
//   - Further logins wait at the limit of calls, and for up to half a second after refusals.
//   - [Broker.Reload] calls the Login for each of its connected clients, one after another.
//   - An operator of package vigil/broker/login needs CPU time, so only one call runs for every two CPUs.
//     Password hashes and custom Proofs share that limit.
type Login interface {
	// Login returns the client's user. The user's Proof is not checked. If Login returns
	// an error, the client is refused. The error is logged, but not sent to the client.
	//
	// An error during [Broker.Reload] closes that client. To keep your clients while your
	// database is down, return the user that you last knew for these credentials. A revoked password
	// then works until the database is back.
	Login(ctx context.Context, c *Credentials) (*User, error)
}

// The broker checks connected clients again after [Broker.Reload], and when a [Registrar]
// has changed accounts. If a [Login] then refuses a client, it can return or wrap one of
// these errors. The client gets the -ERR "User Authentication Revoked" or "Account
// Authentication Expired".
var (
	ErrRevoked        = errors.New("revoked")
	ErrAccountExpired = errors.New("expired, or removed")
)

// A Challenger is a [Proof] or a [Login] for which clients must sign a nonce. If the
// broker has one, it sends a different nonce to each client in INFO.
type Challenger interface {
	// Challenges does nothing. A Proof or Login that has this method is a Challenger.
	Challenges()
}

// Password is the Proof of a user with a plain password. It is compared in constant time.
// For a bcrypt hash, use package login.
type Password string

// Proves reports whether the client's password is correct.
func (p Password) Proves(c *Credentials) bool { return sameSecret(string(p), c.Password) }

// Validate returns an error if the password is empty.
func (p Password) Validate() error {
	if p == "" {
		return errors.New("the password is empty, so clients could log in with only the name: set a password " +
			"(perhaps an environment variable is missing), or use NoPassword")
	}
	return nil
}

// Format hides the password for every verb.
func (p Password) Format(s fmt.State, _ rune) { _, _ = io.WriteString(s, hidden) }

// MarshalText hides the password, also in JSON.
func (p Password) MarshalText() ([]byte, error) { return []byte(hidden), nil }

// NoPassword is the Proof of a user without a password. A client must give the name and
// no password.
type NoPassword struct{}

// Proves reports whether the client's password is empty.
func (NoPassword) Proves(c *Credentials) bool { return c.Password == "" }

// Token is the Proof of a user who logs in with a token and without a name. It is
// compared in constant time. For a bcrypt hash, use package login.
type Token string

// Proves reports whether the client's token is correct. An empty token never is.
func (t Token) Proves(c *Credentials) bool { return sameSecret(string(t), c.Token) && t != "" }

// Validate returns an error if the token is empty.
func (t Token) Validate() error {
	if t == "" {
		return errors.New("the token is empty, so no client could log in: set a token (perhaps an environment variable is missing)")
	}
	return nil
}

// Format hides the token for every verb.
func (t Token) Format(s fmt.State, _ rune) { _, _ = io.WriteString(s, hidden) }

// MarshalText hides the token, also in JSON.
func (t Token) MarshalText() ([]byte, error) { return []byte(hidden), nil }

// hidden replaces a secret in output.
const hidden = "[REDACTED]"

// sameSecret compares two secrets. Its time depends neither on their contents nor on
// their lengths.
func sameSecret(a, b string) bool {
	x, y := sha256.Sum256([]byte(a)), sha256.Sum256([]byte(b))
	return subtle.ConstantTimeCompare(x[:], y[:]) == 1
}
