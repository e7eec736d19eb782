package brokercmd

import (
	"crypto/tls"
	"fmt"
	"net"
	"strconv"

	"vigil/broker"
)

// describeAccess describes in one line which clients can connect to the broker. The broker logs it at
// the start and after a reload.
func describeAccess(config *brokerConfig) string {
	cfg := config.WithDefaults()
	verifiesClients := cfg.TLS != nil && cfg.TLS.Config.ClientAuth == tls.RequireAndVerifyClientCert
	// A client could avoid that check without TLS, or over WebSocket, which has TLS settings of its own.
	needsCertificate := verifiesClients && !cfg.TLS.AllowPlain && config.websocket == nil
	switch {
	case cfg.Login != nil:
		return "login required: a user JWT from one of the operator's accounts"
	case cfg.NoAuthUser != "":
		return fmt.Sprintf("%s can connect without a login, as user %s", whoCanReach(config), cfg.NoAuthUser)
	case len(cfg.Users) == 1 && cfg.Users[0].Name == "":
		return "login required: a token"
	case len(cfg.Users) == 1:
		return "login required: user " + cfg.Users[0].Name
	case len(cfg.Users) > 1:
		return fmt.Sprintf("login required: one of %d users", len(cfg.Users))
	case needsCertificate:
		return "every client with a certificate from a CA in ca_file can publish and subscribe"
	case isLocal(config):
		return fmt.Sprintf("no login configured: %s can publish and subscribe", whoCanReach(config))
	}
	return fmt.Sprintf("warning: no login configured: %s can publish and subscribe; configure users in a file for -c, or listen on 127.0.0.1", whoCanReach(config))
}

// whoCanReach describes who can open a connection to the broker.
func whoCanReach(config *brokerConfig) string {
	if isLocal(config) {
		return "every user of this machine"
	}
	port := strconv.Itoa(config.WithDefaults().Port)
	if config.Port == broker.RandomPort {
		return "everyone who can reach the port"
	}
	return "everyone who can reach port " + port
}

// isLocal reports whether the broker, with its WebSocket listener, listens only on loopback addresses.
func isLocal(config *brokerConfig) bool {
	local := func(host string) bool {
		ip := net.ParseIP(host)
		return host == "localhost" || ip != nil && ip.IsLoopback()
	}
	return local(config.WithDefaults().Host) && (config.websocket == nil || config.websocket.Host == "" || local(config.websocket.Host))
}
