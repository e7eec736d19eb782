// Package pairs gives package wake the addresses of a broker's clients, without a public method of
// the broker.
package pairs

import (
	"net"
	"net/netip"
)

// Pair has the addresses of one TCP connection. IPv4 addresses are not mapped to IPv6.
type Pair struct {
	Local  netip.AddrPort
	Remote netip.AddrPort
}

// Source lists the connections of a server.
type Source interface {
	// Changes counts the clients that have come or left. It is much cheaper than Pairs.
	Changes() uint64
	Pairs() []Pair
}

// Broker is a *broker.Broker. That package imports this one.
type Broker interface{ Addr() net.Addr }

// Of returns the connections of b. Package broker sets it, on Linux.
var Of func(b Broker) Source
