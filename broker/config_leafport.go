package broker

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"vigil/heartbeat"
)

// LeafPort makes the broker a hub: other brokers and nats-servers can connect to it as leaf nodes. It cannot
// be used together with Config.Login.
type LeafPort struct {
	// Host is the address or name to listen on. "" is 127.0.0.1.
	Host string
	// Port is the TCP port. 0 is 7422, [RandomPort] any free port: see [Broker.LeafAddr].
	Port int
	// TLS, if set, is required of all leaf nodes. Config.TLS does not apply to them. AllowPlain, InfoAfter
	// and MapUsers are not supported.
	TLS *TLS
	// Users are the users that leaf nodes log in as. If Users is nil, Config.Users and Config.NoAuthUser
	// apply, with the connection type [TypeLeafNode]. Limits.MaxConnections does not count leaf nodes.
	//
	// The broker refuses a leaf node whose user is in the system account, has Permissions.Responses, or has
	// permissions for certain queue groups.
	Users []User
	// Account is the account of leaf nodes if Users and Config.Users are both nil. Every server that can
	// reach the port may then connect. "" is [GlobalAccount].
	Account string
	// AuthTimeout is the maximum time for a login, after the TLS handshake. The time for comparing a
	// password with a hash does not count. 0 is 2 s.
	AuthTimeout time.Duration
	// DetectionTime is the time in which the broker detects that a leaf node is stale. 0 is 2 s.
	DetectionTime time.Duration
	// PausedWait is how long the broker keeps the connection to a stale leaf node whose kernel acknowledges data. 0 is
	// 5 s. With a negative value, the broker does not wait. Set that behind a TCP proxy that the broker cannot detect,
	// where a dead leaf node looks paused. A positive value also applies behind a detected proxy. Without Linux's
	// TCP_INFO, only a positive value applies, and to a dead leaf node, too.
	PausedWait time.Duration
}

// withDefaults returns a copy of p with the defaults, or nil if p is nil.
func (p *LeafPort) withDefaults() *LeafPort {
	if p == nil {
		return nil
	}
	c := *p
	c.Host, c.Port, c.Users = cmp.Or(c.Host, "127.0.0.1"), cmp.Or(c.Port, 7422), slices.Clone(c.Users)
	c.AuthTimeout, c.DetectionTime = cmp.Or(c.AuthTimeout, 2*time.Second), cmp.Or(c.DetectionTime, defaultLeafDetection)
	if c.TLS != nil {
		t := *c.TLS
		t.Timeout = cmp.Or(t.Timeout, defaultTLSTimeout)
		c.TLS = &t
	}
	return &c
}

// address returns the configured address, for error messages. p may be nil.
func (p *LeafPort) address() string {
	if p == nil {
		return "no port"
	}
	return net.JoinHostPort(p.Host, strconv.Itoa(p.Port))
}

// validateLeafPort returns the first error in c.LeafPort.
func (c *Config) validateLeafPort() error {
	if c.LeafPort == nil {
		return nil
	}
	if err := c.LeafPort.validate(c); err != nil {
		return fmt.Errorf("broker: LeafPort: %s", strings.TrimPrefix(err.Error(), "broker: "))
	}
	return nil
}

func (p *LeafPort) validate(c *Config) error {
	switch t := p.TLS; {
	case p.Port < RandomPort || p.Port > math.MaxUint16:
		return fmt.Errorf("port %d: want 0 to 65535, or -1 for any free port", p.Port)
	case c.Login != nil:
		return errors.New("not supported: a port for leaf nodes together with an operator or another Login")
	case t != nil && t.MapUsers:
		return errors.New("not supported: MapUsers")
	case t != nil && (t.AllowPlain || t.InfoAfter != 0):
		return errors.New("not supported: TLS that is optional, or handshake_first with a fallback")
	}
	for _, u := range append([]User{{Account: p.Account}}, p.Users...) {
		if err := c.checkLeafUser(&u); err != nil {
			return err
		}
		if name := cmp.Or(u.Account, GlobalAccount); !c.mayHaveAccount(name) {
			return fmt.Errorf("there is no account %q", name)
		}
	}
	if err := heartbeat.Within(p.DetectionTime).Validate(); err != nil {
		return fmt.Errorf("DetectionTime %v: %w", p.DetectionTime, err)
	}
	return cmp.Or(p.TLS.validate(), (&Config{Users: p.Users, AuthTimeout: p.AuthTimeout}).validateLogins())
}

// checkLeafUser returns an error if the broker cannot serve a leaf node of this user.
func (c *Config) checkLeafUser(u *User) error {
	hasQueue := func(text string) bool { return strings.ContainsFunc(text, unicode.IsSpace) }
	switch p := u.Permissions; {
	case cmp.Or(u.Account, GlobalAccount) == c.SystemAccount:
		return errors.New("not supported: a leaf node in the system account")
	case p != nil && p.Responses != nil:
		return errors.New("not supported: a leaf node whose user has allow_responses")
	case p != nil && slices.ContainsFunc(slices.Concat(p.Publish.Allow, p.Publish.Deny, p.Subscribe.Allow, p.Subscribe.Deny), hasQueue):
		return errors.New("not supported: a leaf node whose user has permissions for queue groups")
	}
	return nil
}
