package client

import (
	"crypto/tls"
	"net/url"
	"strings"
)

// OtherServer has the settings with which a client would connect to a server after a loss.
type OtherServer struct {
	Address string      // host:port
	URL     string      // may contain credentials
	TLS     *tls.Config // nil if plain text is allowed
}

// OtherServers returns the given servers and the trusted discovered ones, except the one in use.
func (cl *Client) OtherServers() (others []OtherServer) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	for _, e := range cl.dialer.servers.entries {
		if cl.own != nil && cl.own.server.address == e.address {
			continue
		}
		u := url.URL{Scheme: e.scheme, Host: e.address}
		switch {
		case e.token != "":
			u.User = url.User(e.token)
		case e.user != "":
			u.User = url.UserPassword(e.user, e.pass)
		}
		other := OtherServer{Address: e.address, URL: strings.ReplaceAll(u.String(), ",", "%2C")} // a comma separates URLs
		if cl.dialer.servers.tls {
			other.TLS = TLSConfigFor(e.name, cl.cfg.TLS)
		}
		others = append(others, other)
	}
	return others
}
