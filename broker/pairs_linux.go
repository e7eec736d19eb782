package broker

import (
	"net"
	"net/netip"

	"vigil/internal/failover/wake/pairs"
)

func init() {
	pairs.Of = func(b pairs.Broker) pairs.Source { return clientPairs{b.(*Broker).clients} }
}

// clientPairs lists the TCP connections of the clients, for vigil broker --wake_file.
type clientPairs struct{ clients *clientSet }

func (p clientPairs) Changes() uint64 { return p.clients.changes.Load() }

// Pairs makes a system call for each client, without the lock that accepting a client needs.
func (p clientPairs) Pairs() []pairs.Pair {
	var all []pairs.Pair
	for _, c := range p.clients.connected("") {
		remote, err := netip.ParseAddrPort(c.remote)
		if err != nil || !c.isPolled() {
			continue
		}
		local := tcpAddr(c.socket.LocalAddr()).(*net.TCPAddr).AddrPort()
		all = append(all, pairs.Pair{Local: local, Remote: remote})
	}
	return all
}
