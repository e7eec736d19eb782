package broker

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
)

// This file keeps a leaf that has used TLS from sending its login in plain text. Its hub may have lost its TLS
// settings, or an attacker on the network may have removed them from the INFO.

var (
	errHubLacksTLS  = errors.New("the remote requires TLS, and the hub does not offer it")
	errHubHandshake = errors.New("TLS handshake")
)

func (d *hubDialer) hasWSS() bool {
	return slices.ContainsFunc(d.configured, func(a hubAddress) bool { return a.url.Scheme == "wss" })
}

// inheritsTLSFrom reports whether old needs TLS, and has the addresses and TLS settings of d. Its password may differ.
func (d *hubDialer) inheritsTLSFrom(old *hubDialer) bool {
	isSame := func(a, b hubAddress) bool { return a.url.Scheme == b.url.Scheme && a.url.Host == b.url.Host }
	return old.needsTLS.Load() && d.remote.Load().sameTLS(old.remote.Load()) && slices.EqualFunc(d.configured, old.configured, isSame)
}

// dialSettings returns the remote for a new connection.
func (d *hubDialer) dialSettings() *LeafRemote {
	remote := *d.remote.Load()
	if remote.TLS == nil && d.needsTLS.Load() {
		remote.TLS = new(tls.Config)
	}
	return &remote
}

// explainTLS adds the cause and the remedy to an error, if only needsTLS has prevented a plain connection to the address.
func (d *hubDialer) explainTLS(address hubAddress, err error) error {
	remote, scheme := d.remote.Load(), address.url.Scheme
	isConfigured := remote.TLS != nil || remote.HandshakeFirst || scheme == "tls" || scheme == "wss"
	_, hasCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	isPlainHub := errors.Is(err, errHubLacksTLS) || scheme == "ws" && errors.Is(err, errHubHandshake) && !hasCertificate
	switch {
	case isConfigured || !isPlainHub:
		return err
	case d.hasWSS():
		return fmt.Errorf("%w; the remote has a wss URL, so all its addresses need TLS: turn TLS on at this hub, or remove its URL", err)
	}
	return fmt.Errorf("%w; the remote has begun a TLS handshake before, so all its addresses need TLS: turn TLS on at this hub, or restart the broker to send the login in plain text", err)
}
