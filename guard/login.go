package guard

import (
	"crypto/tls"
	"net/url"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"vigil/guard/internal/natsprivate"
	"vigil/internal/client/search"
)

// reconnectOptions returns options for one connection to t that logs in as a reconnect of nats.go
// would do now. They have no handlers. The caller sets the dialer.
func (g *guard) reconnectOptions(t search.Target) nats.Options {
	g.mu.Lock()
	o := natsprivate.WithoutHandlers(&g.client.Conn().Opts)
	login, isKnown := g.known.Logins[t.URL.Host]
	if !isKnown {
		login.URL = completeURL(t.URL, g.known.inUse, slices.Concat(o.Servers, []string{o.Url}))
	}
	g.mu.Unlock()
	o.Url = login.URL
	o.Servers = nil
	o.SkipHostLookup = true
	o.InProcessServer = nil
	o.AllowReconnect = false
	o.RetryOnFailedConnect = false
	o.TLSConfig = withServerName(o.TLSConfig, login.TLSName)
	natsprivate.IgnoreDiscoveredServers(&o)
	natsprivate.SerializeLoginCallbacks(&o, g.hooks.turn)
	return o
}

// withServerName returns cfg with the name for which the certificate must be valid, unless cfg has
// one.
func withServerName(cfg *tls.Config, name string) *tls.Config {
	hasName := cfg != nil && cfg.ServerName != ""
	if name == "" || hasName {
		return cfg
	}
	cfg = cfg.Clone()
	if cfg == nil {
		cfg = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	cfg.ServerName = name
	return cfg
}

// completeURL returns the URL for server that the program has given. A server that nats.go has
// discovered has none. It gets the login of the URL in use, as in nats.go.
func completeURL(server *url.URL, inUse string, given []string) string {
	hasDefaultPort := slices.Contains([]string{"4222", "80", "443"}, server.Port())
	for _, text := range given {
		if !strings.Contains(text, "://") {
			text = server.Scheme + "://" + text
		}
		u, err := url.Parse(text)
		if err != nil {
			continue
		}
		omitsPort := hasDefaultPort && u.Port() == "" && u.Hostname() == server.Hostname()
		if u.Host == server.Host || omitsPort {
			return text
		}
	}
	discovered := *server
	if u, err := url.Parse(inUse); err == nil {
		discovered.User = u.User
	}
	return discovered.String()
}
