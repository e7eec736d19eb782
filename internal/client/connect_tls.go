package client

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"vigil/connection"
	"vigil/internal/client/search"
	"vigil/internal/wire"
)

// A client requires TLS from the start if one of the URLs is tls://, or with Config.TLS. Otherwise it connects in plain
// text until a server requires TLS. After the first TLS handshake, all connections to all servers need TLS, and the
// client refuses plain text with ErrNoTLS.
//
// INFO arrives in plain text before the handshake, unless TLSFirst is set. An attacker on the network could change the
// addresses of other servers in it. So the client uses only those that trustedAddresses returns.

// encrypt makes the TLS handshake if the client or the server requires TLS.
func (d *dialer) encrypt(c *conn) error {
	if c.login.tls != nil {
		return nil // already encrypted: TLSFirst is set, or Config.Dial has returned a TLS connection
	}
	required := d.requiresTLS() || c.server.scheme == schemeTLS // a discovered server may have tls://
	switch {
	case !required && !c.info.TLSRequired:
		return nil
	case !c.info.TLSRequired && !c.info.TLSAvailable:
		c.close(&connection.Loss{Cause: connection.CauseTLS, Err: connection.ErrNoTLS})
		return c.loss
	case !c.in.buffer.empty(): // more than INFO has arrived
		ok, _ := c.in.buffer.next(&c.in.buffer.op)
		if ok && c.in.buffer.op.Kind == wire.Err { // the server refuses the connection, for example at max_connections
			c.close(c.serverErrorLoss(string(bytes.Trim(c.in.buffer.op.Arg, "' ")), nil))
			return c.loss
		}
		// An attacker on the network may have added this data, so that the client handles it as if TLS had protected
		// it.
		return c.failProtocol(errors.New("the broker sent data in plain text before the TLS handshake"))
	}
	announced := c.info.ConnectURLs
	c.info.ConnectURLs = nil
	if err := d.handshake(c); err != nil {
		return err
	}
	c.info.ConnectURLs = c.trustedAddresses(announced)
	return nil
}

// trustedAddresses returns the announced addresses that the client may connect to. nats-server announces them only
// once, in plain text before the handshake. An attacker on the network could add a server of his own, with a valid
// certificate, and would get the client's credentials.
func (c *conn) trustedAddresses(announced []string) []string {
	certificates := c.login.tls.ConnectionState().PeerCertificates
	return slices.DeleteFunc(slices.Clone(announced), func(address string) bool {
		s, err := parseServer(address)
		if err != nil {
			return true
		}
		return !IsTrustedHost(s.name, c.server.name, certificates)
	})
}

// IsTrustedHost reports whether the client may connect to an announced host. announcer is the host of the server that
// announced it, and certificates are that server's. Each of the two hosts is a DNS name or an IP address.
func IsTrustedHost(host, announcer string, certificates []*x509.Certificate) bool {
	switch {
	case search.IsIP(host) && !search.IsIP(announcer): // host will have to show a certificate for announcer, see serverList.requireTLS
		return true
	case haveSameOwner(host, announcer): // the same domain or private network
		return true
	}
	return len(certificates) > 0 && certificates[0].VerifyHostname(host) == nil
}

// errBeforeTLS is the error if an -ERR arrives instead of the server's part of the TLS handshake.
var errBeforeTLS = errors.New("the server refused the connection before TLS: it may have reached max_connections")

// TLSConfigFor returns a copy of cfg, which may be nil, for the server with this name.
func TLSConfigFor(name string, cfg *tls.Config) *tls.Config {
	if cfg = cfg.Clone(); cfg == nil {
		cfg = new(tls.Config)
	}
	if cfg.ServerName == "" {
		cfg.ServerName = name
	}
	if verify := cfg.VerifyConnection; verify != nil {
		cfg.VerifyConnection = func(state tls.ConnectionState) error {
			state.ServerName = cfg.ServerName // crypto/tls leaves it empty for an IP address
			return verify(state)
		}
	}
	return cfg
}

// handshake makes the TLS handshake on c. From then on, the client requires TLS for all connections.
func (d *dialer) handshake(c *conn) error {
	tlsConn := tls.Client(c.socket(), TLSConfigFor(c.server.name, d.cfg.TLS))
	// There is no timeout here: if the attempt to connect ends, it closes the socket, and Handshake returns.
	if err := tlsConn.Handshake(); err != nil {
		if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && string(plain.RecordHeader[:]) == "-ERR " {
			err = errBeforeTLS
		}
		c.close(&connection.Loss{Cause: connection.CauseTLS, Err: &connection.TLSError{Err: fmt.Errorf("handshake: %w", err)}})
		return c.loss
	}
	c.login.tls, c.stream = tlsConn, tlsConn
	d.requireTLS()
	return nil
}

// recordTLSVersion records which version of TLS is in use.
func (c *conn) recordTLSVersion() {
	if c.login.tls != nil {
		c.login.tlsVersion = tls.VersionName(c.login.tls.ConnectionState().Version)
	}
}

// requiresTLS reports whether the client allows only encrypted connections.
func (d *dialer) requiresTLS() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.servers.tls
}

// requireTLS makes the client allow only encrypted connections, to all servers.
func (d *dialer) requireTLS() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.servers.tls = true
}
