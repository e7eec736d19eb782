package client

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"vigil/auth"
	"vigil/connection"
)

// defaultPort is the usual port of NATS servers.
const defaultPort = "4222"

// The schemes of URLs.
const (
	schemePlain = "nats" // TLS if the broker demands it
	schemeTLS   = "tls"
)

// urlHint is the hint in errors for invalid server URLs.
const urlHint = "want nats://host:4222, or tls:// for TLS"

// server is one address to connect to, with the credentials for it.
type server struct {
	scheme            string
	address           string // host:port
	name              string // the host for which the server's certificate must be valid
	user, pass, token string
}

// String returns the address as a URL without credentials.
func (s server) String() string { return s.scheme + "://" + s.address }

// parseServers parses a comma-separated list of server URLs.
func parseServers(list string) ([]server, error) {
	var servers []server
	for rest, more := list, true; more; {
		var text string
		text, rest, more = strings.Cut(rest, ",")
		text = strings.TrimSpace(text)
		if text == "" {
			continue
		}
		s, err := parseServer(text)
		if err != nil {
			if splitsPassword(rest) { // text may end with the first part of a password, which err must not show
				err = &connection.URLError{URL: "xxxxx", Err: errors.New("not a URL; in a user or password write a comma as %2C")}
			}
			return nil, err
		}
		if len(servers) == maxServers {
			return nil, fmt.Errorf("more than %d server URLs", maxServers)
		}
		servers = append(servers, s)
	}
	if len(servers) == 0 {
		return nil, &connection.URLError{URL: list, Err: errors.New("no server named; " + urlHint)}
	}
	return servers, nil
}

// ServerURLs parses a comma-separated list of server URLs. Each result has only a scheme, a host and a port. hasLogin is
// true if the list had a user, a password or a token.
func ServerURLs(list string) (urls []*url.URL, hasLogin bool, err error) {
	servers, err := parseServers(list)
	for _, s := range servers {
		urls = append(urls, &url.URL{Scheme: s.scheme, Host: s.address})
		hasLogin = hasLogin || s.user != "" || s.pass != "" || s.token != ""
	}
	return urls, hasLogin, err
}

// splitsPassword reports whether the comma before rest may be part of a password, and not separate two URLs.
func splitsPassword(rest string) bool {
	next, _, _ := strings.Cut(rest, ",")
	return strings.Contains(next, "@") && !strings.Contains(next, "://")
}

// parseServer parses nats://[user[:password]@]host[:port], or the same with tls:// or without a scheme. A user without
// a password is a token.
func parseServer(text string) (server, error) {
	full := text
	if !strings.Contains(text, "://") {
		full = schemePlain + "://" + text
	}
	shown := redact(text) // for errors
	wrong := func(format string, args ...any) (server, error) {
		return server{}, &connection.URLError{URL: shown, Err: fmt.Errorf(format, args...)}
	}
	u, err := url.Parse(full)
	switch {
	case err != nil && shown != text:
		// The error of package url may contain a part of the password.
		return wrong("not a URL; %s, and in a user or password write %%40 for @, %%2F for / and so on", urlHint)
	case err != nil:
		return wrong("%w", errors.Unwrap(err))
	case u.Scheme != schemePlain && u.Scheme != schemeTLS:
		return wrong("scheme %q: %s", u.Scheme, urlHint)
	case u.Hostname() == "":
		return wrong("no host; %s", urlHint)
	case strings.Contains(u.Hostname(), ":") && !strings.HasPrefix(u.Host, "["):
		return wrong("put an IPv6 address in brackets: nats://[::1]:4222")
	case u.Path != "" && u.Path != "/" || u.RawQuery != "" || u.Fragment != "":
		return wrong("something follows the port; %s", urlHint)
	}
	port := u.Port()
	if port == "" {
		port = defaultPort
	}
	if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
		return wrong("port %s: want 1 to 65535", port)
	}
	s := server{scheme: u.Scheme, address: net.JoinHostPort(u.Hostname(), port), name: u.Hostname()}
	if u.User != nil {
		s.user = u.User.Username()
		pass, has := u.User.Password()
		s.pass = pass
		if !has {
			s.token, s.user = s.user, ""
		}
	}
	return s, nil
}

// Tokens returns the token in each URL of a list, "" for a URL without one.
func Tokens(urls string) (tokens []string) {
	servers, _ := parseServers(urls) // Connect reports the error
	for _, s := range servers {
		tokens = append(tokens, s.token)
	}
	return tokens
}

// redact replaces the user, password or token in a URL: everything between the scheme and the last @.
func redact(text string) string {
	login, address, hasLogin := strings.CutLast(text, "@")
	if !hasLogin {
		return text
	}
	scheme := ""
	if before, _, found := strings.Cut(login, "://"); found {
		scheme = before + "://"
	}
	return scheme + "xxxxx@" + address
}

// anyTLS reports whether one of the servers has a tls:// URL.
func anyTLS(servers []server) bool {
	return slices.ContainsFunc(servers, func(s server) bool { return s.scheme == schemeTLS })
}

// identity returns the credentials in the URL.
func (s server) identity() auth.Identity {
	switch {
	case s.token != "":
		return auth.Identity{Token: s.token, Source: "the token in the URL"}
	case s.user != "":
		return auth.Identity{User: s.user, Password: s.pass, Source: "the user and password in the URL"}
	}
	return auth.Identity{}
}
