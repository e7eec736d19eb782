package brokercmd

import (
	"crypto/tls"
	"fmt"
	"net"
	"strconv"
	"strings"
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
	case len(publicPorts(config)) == 0:
		return fmt.Sprintf("no login configured: %s can publish and subscribe", whoCanReach(config))
	}
	return fmt.Sprintf("warning: no login configured: %s can publish and subscribe; configure users in a file for -c, or listen on 127.0.0.1", whoCanReach(config))
}

// whoCanReach describes who can open a connection to the broker.
func whoCanReach(config *brokerConfig) string {
	ports := publicPorts(config)
	if len(ports) == 0 {
		return "every user of this machine"
	}
	return "everyone who can reach " + strings.Join(ports, " or ")
}

// publicPorts describes the ports for clients that are not only on a loopback address, such as "port 4222".
func publicPorts(config *brokerConfig) []string {
	var ports []string
	if cfg := config.WithDefaults(); !isLoopback(cfg.Host) {
		ports = append(ports, describePort("port", cfg.Port))
	}
	if ws := config.websocket; ws != nil && ws.Host != "" && !isLoopback(ws.Host) {
		ports = append(ports, describePort("WebSocket port", ws.Port))
	}
	return ports
}

// describePort leaves out the number if the system chooses the port.
func describePort(name string, port int) string {
	if port <= 0 {
		return "the " + name
	}
	return name + " " + strconv.Itoa(port)
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
