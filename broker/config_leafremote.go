package broker

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"

	"vigil/heartbeat"
	"vigil/internal/protocol/subject"
)

// LeafRemote makes the broker a leaf node of a nats-server or a cluster, the hub. The clients of one account
// then share their subjects with the clients of an account there. The login decides which account that is.
type LeafRemote struct {
	// URLs are the hub's addresses for leaf nodes, such as nats-leaf://user:password@host:7422. A user
	// without a password is a token. The scheme tls requires TLS, and ws and wss are WebSocket. The
	// broker tries the URLs in their order, and then the other servers that the hub has announced.
	URLs []string
	// Account is the broker's own account. "" is [GlobalAccount]. It cannot be the system account. It
	// must be set if Config.Login is an [AccountFinder].
	Account string
	// Login, if set, returns the login for each attempt, like a Method of package vigil/auth. nonce is the
	// string to sign. Its errors are logged. It may be called concurrently.
	Login func(ctx context.Context, nonce string) (LeafLogin, error)
	// TLS, if set, requires TLS. Without it, the broker uses TLS if the hub or the URL requires it, and
	// trusts the CAs of the system. After any TLS handshake, or if one URL has wss, all addresses need TLS.
	// That lasts until a restart, or until a reload changes the addresses or turns TLS or HandshakeFirst on or off.
	TLS *tls.Config
	// HandshakeFirst requires TLS, and begins the handshake before the hub's INFO.
	HandshakeFirst bool
	// WebSocket turns a connection into a WebSocket connection. URLs with ws and wss need it: set it to
	// Upgrade of package vigil/broker/websocket.
	WebSocket func(net.Conn, *url.URL) (net.Conn, error)
	// DenyImports are subjects that the broker does not receive from the hub, and DenyExports subjects that
	// it does not send there. They may have wildcards, but no functions such as {{account-hash()}}.
	DenyImports, DenyExports []string
	// DetectionTime is the time in which the broker detects that the hub is stale. It also limits the time
	// without data in an attempt to connect. 0 is 2 s.
	DetectionTime time.Duration
	// PausedWait is how long the broker keeps the connection to a paused hub while another server answers. A hub is
	// paused if it is stale, but its kernel still answers. It is also how long the broker keeps the connection to a
	// lost nats-server while no server answers, because the network may only be cut. 0 is 5 s. With a negative value, the
	// broker does not wait. Set that behind a TCP proxy that the broker cannot detect, where a dead hub looks paused.
	// A positive value also applies behind a detected proxy or one address, and above 30 s to the only hub.
	PausedWait time.Duration
}

// LeafLogin is the login of a leaf node at its hub. Set only the fields that the hub needs.
type LeafLogin struct {
	User      string `json:"user,omitempty"`
	Password  string `json:"pass,omitempty"`
	Token     string `json:"auth_token,omitempty"`
	NKey      string `json:"nkey,omitempty"` // the public key
	JWT       string `json:"jwt,omitempty"`
	Signature string `json:"sig,omitempty"` // of the nonce, base64url without padding
}

const defaultLeafDetection = 2 * time.Second

// leafPorts has the default port for each scheme of LeafRemote.URLs.
var leafPorts = map[string]string{"nats-leaf": "7422", "leaf": "7422", "nats": "7422", "tls": "7422", "ws": "80", "wss": "443"}

// hubAddress is an address of a hub.
type hubAddress struct {
	url     *url.URL // with a port
	tlsName string   // the name that the hub's certificate must have
}

func (a hubAddress) equal(other hubAddress) bool { return a.url.String() == other.url.String() }

// next returns the address after a in list, or the first one.
func (a hubAddress) next(list []hubAddress) hubAddress {
	return list[(slices.IndexFunc(list, a.equal)+1)%len(list)]
}

func (a hubAddress) isWebSocket() bool { return a.url.Scheme == "ws" || a.url.Scheme == "wss" }

// addresses parses r.URLs. Its errors do not quote them, because they may contain passwords.
func (r *LeafRemote) addresses() ([]hubAddress, error) {
	if len(r.URLs) == 0 {
		return nil, errors.New("want at least one URL")
	}
	var list []hubAddress
	for i, text := range r.URLs {
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" || leafPorts[u.Scheme] == "" {
			return nil, fmt.Errorf("URL %d: want a URL such as nats-leaf://host:7422, or one with tls, ws or wss", i+1)
		}
		u.Host = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), leafPorts[u.Scheme]))
		a := hubAddress{u, u.Hostname()}
		if a.isWebSocket() && r.WebSocket == nil {
			return nil, fmt.Errorf("URL %d: the scheme %s needs the field WebSocket", i+1, u.Scheme)
		}
		if !slices.ContainsFunc(list, a.equal) {
			list = append(list, a)
		}
	}
	return list, nil
}

func (r *LeafRemote) account() string { return cmp.Or(r.Account, GlobalAccount) }

func (r *LeafRemote) detectionTime() time.Duration {
	return cmp.Or(r.DetectionTime, defaultLeafDetection)
}

// sameHub reports whether two remotes connect the same account to the same addresses.
func (r *LeafRemote) sameHub(other *LeafRemote) bool {
	return r.account() == other.account() && slices.Equal(r.URLs, other.URLs)
}

// sameTLS cannot compare certificates.
func (r *LeafRemote) sameTLS(other *LeafRemote) bool {
	return (r.TLS == nil) == (other.TLS == nil) && r.HandshakeFirst == other.HandshakeFirst
}

// sameSettings reports whether a connection that was made for r also fits other. It cannot compare
// logins and certificates.
func (r *LeafRemote) sameSettings(other *LeafRemote) bool {
	return r.sameHub(other) && r.sameTLS(other) &&
		slices.Equal(r.DenyImports, other.DenyImports) && slices.Equal(r.DenyExports, other.DenyExports) &&
		r.DetectionTime == other.DetectionTime && r.PausedWait == other.PausedWait
}

// validateLeafRemotes returns the first error in c.LeafRemotes.
func (c *Config) validateLeafRemotes() error {
	for i := range c.LeafRemotes {
		if err := c.validateLeafRemote(&c.LeafRemotes[i], c.LeafRemotes[:i]); err != nil {
			return fmt.Errorf("broker: LeafRemotes: remote %d: %w", i+1, err)
		}
	}
	return nil
}

// mayHaveAccount reports whether c defines an account, or has a Login that can define it.
func (c *Config) mayHaveAccount(name string) bool {
	return name == GlobalAccount || c.Login != nil ||
		slices.ContainsFunc(c.Accounts, func(a Account) bool { return a.Name == name }) ||
		slices.ContainsFunc(c.Users, func(u User) bool { return u.Account == name })
}

func (c *Config) validateLeafRemote(r *LeafRemote, earlier []LeafRemote) error {
	if _, err := r.addresses(); err != nil {
		return err
	}
	for _, pattern := range slices.Concat(r.DenyImports, r.DenyExports) {
		if err := cmp.Or(subject.CheckNoFunction(pattern), subject.CheckPattern(pattern)); err != nil {
			return fmt.Errorf("deny rule: %w", err)
		}
	}
	if err := heartbeat.Within(r.detectionTime()).Validate(); err != nil {
		return fmt.Errorf("DetectionTime %v: %w", r.DetectionTime, err)
	}
	name := r.account()
	_, findsAccounts := c.Login.(AccountFinder)
	switch {
	case findsAccounts && r.Account == "":
		return errors.New("want an account: with an operator, it is the account's public key")
	case name == c.SystemAccount:
		return fmt.Errorf("not supported: a remote for the system account, %q", name)
	case !c.mayHaveAccount(name):
		return fmt.Errorf("there is no account %q", name)
	case slices.ContainsFunc(earlier, func(e LeafRemote) bool { return r.sameHub(&e) }):
		return errors.New("an earlier remote has the same account and URLs")
	}
	return nil
}
