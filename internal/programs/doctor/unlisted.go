package doctor

//vigil:pure

import (
	"net/netip"
	"slices"
)

// Permissions between servers may also stop the doctor's requests. This file finds signs of servers that have neither
// listed their clients nor traced a message.

// MayHavePeers reports whether an ordinary user's snapshot has a sign of a second server.
func (s *Snapshot) MayHavePeers() bool { return s.InCluster || len(s.Servers) > 1 || s.hasLeafs() }

// LacksServer reports whether no problem was found, but an unlisted server prevents OK. That server may only be slow.
func (s *Snapshot) LacksServer(subject, account string) bool {
	if !s.lacksPeer() && len(s.unqueriedLeafs()) == 0 { // saves the diagnosis
		return false
	}
	d := examine(subject, account, s, nil)
	return !d.hasProblem() && len(d.unlisted()) > 0
}

// unlisted describes the unlisted servers whose messages may not reach a receiver.
func (d *diagnosis) unlisted() []string {
	names := leafLabels(d.unprovenLeafs())
	if d.current.lacksPeer() {
		names = append(names, "a server of the cluster that has not answered, if there is one")
	}
	return names
}

// lacksPeer reports whether the doctor's own cluster seems to have more servers than an ordinary user has found.
func (s *Snapshot) lacksPeer() bool {
	if !s.OwnAccountOnly || !s.InCluster {
		return false
	}
	clusters := make(map[string]string) // by the ID of a server
	for _, server := range s.Servers {
		clusters[server.ID] = server.config.Name
	}
	for _, t := range s.Tracing.Traces {
		clusters[t.serverID] = t.cluster
	}
	// A single server needs a cluster name for a gateway, but another server answers then.
	if len(clusters) == 1 && !s.Servers[0].isSingleLeaf() {
		return true
	}
	found := 0
	for _, cluster := range clusters {
		if len(s.Tracing.Traces) > 0 && cluster == s.Tracing.Traces[0].cluster {
			found++
		}
	}
	return found < s.Tracing.possibleServers()
}

// possibleServers returns the number of servers that the announced addresses suggest. An address that has failed may be a
// second one of a known server, but only a trace there can show that.
func (t *Tracing) possibleServers() int {
	if slices.ContainsFunc(t.Failures, func(f TraceFailure) bool { return slices.Contains(t.Announced, f.Address) }) {
		return len(t.Announced)
	}
	return minServers(t.Announced)
}

// minServers returns the lowest number of servers that can have announced these addresses. A server announces either
// one host name, or its IP addresses with one port.
func minServers(addresses []string) int {
	names, ports := make(map[string]bool), make(map[uint16]bool)
	for _, address := range addresses {
		if ip, err := netip.ParseAddrPort(address); err == nil {
			ports[ip.Port()] = true
		} else {
			names[address] = true
		}
	}
	return len(names) + len(ports)
}

// noteUnqueried adds the unqueried leaf nodes and hubs to Unseen, and the addresses without a trace.
func (d *diagnosis) noteUnqueried() {
	ends := slices.DeleteFunc(d.current.unqueriedLeafs(), func(e leafEnd) bool { return len(d.targets[e.account]) == 0 })
	if len(ends) > 0 {
		d.report.Unseen = append(d.report.Unseen, "the clients and permissions at "+listNames(leafLabels(ends))+"; "+monitorBothEnds)
	}
	var addresses []string
	for _, f := range d.current.Tracing.Failures {
		if f.Address != "" {
			addresses = append(addresses, printableUpTo(f.Address, maxLabel))
		}
	}
	if len(addresses) > 0 {
		slices.Sort(addresses)
		d.report.Unseen = append(d.report.Unseen, "traces at "+listNames(addresses)+"; if such an address belongs to another server, pass a URL of it that works from here")
	}
}
