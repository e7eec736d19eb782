package memnet

import "time"

// Cut holds back all packets to and from address until Heal.
func (n *Network) Cut(address string) {
	n.change(address, func(h *host) { h.cutTo, h.cutFrom = true, true })
}

// CutTo holds back the packets to address until Heal. The host can send, but receives nothing.
func (n *Network) CutTo(address string) {
	n.change(address, func(h *host) { h.cutTo = true })
}

// CutFrom holds back the packets from address until Heal. The host can receive, but its packets do not
// arrive.
func (n *Network) CutFrom(address string) {
	n.change(address, func(h *host) { h.cutFrom = true })
}

// Heal ends all cuts of address. The packets that were held back arrive now, in order.
func (n *Network) Heal(address string) {
	n.change(address, func(h *host) {
		h.cutTo, h.cutFrom = false, false
		h.deliverAll()
	})
}

// Vanish removes the host at address with its listener and all state of its connections, without a FIN.
// On the host's side, each Read and Write returns net.ErrClosed from now on, so that its goroutines can
// end. The peers get no notice, and hang. Listen brings the host back without its state.
func (n *Network) Vanish(address string) {
	n.change(address, func(h *host) {
		h.vanished, h.frozen = true, false
		if h.listener != nil {
			h.listener.stop()
		}
		for c := range h.conns {
			c.vanish()
		}
	})
}

// Freeze stops the process at address until Thaw. Its kernel still acknowledges data.
func (n *Network) Freeze(address string) {
	n.change(address, func(h *host) { h.frozen = true })
}

// Thaw ends Freeze.
func (n *Network) Thaw(address string) {
	n.change(address, func(h *host) {
		h.frozen = false
		if h.listener != nil {
			h.listener.cond.Broadcast()
		}
		for c := range h.conns {
			c.sendClose() // if the connection was closed during the freeze, the peer was not notified yet
			c.cond.Broadcast()
		}
	})
}

// Delay adds d to the travel time of each packet to or from address that is sent from now on. If both
// ends of a connection are delayed, their delays add up.
func (n *Network) Delay(address string, d time.Duration) {
	n.change(address, func(h *host) { h.delay = d })
}

// change applies f to the host at address.
func (n *Network) change(address string, f func(h *host)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f(n.host(address))
	n.changed.Broadcast()
}

// deliverAll delivers all packets that can arrive now, on all connections of h. It is called when a fault
// has ended.
func (h *host) deliverAll() {
	for c := range h.conns {
		c.receiveDue()
		c.peer.receiveDue()
		c.acknowledge()
		c.peer.acknowledge()
	}
}

// Stats has the counters of one address since the Network was created.
type Stats struct {
	Dials   int // calls of DialContext for this address, successful or not
	Refused int // dials that were refused
	Conns   int // dials that succeeded
	Resets  int // resets sent by this address
	In, Out int // bytes received, and bytes written
}

// Stats returns the counters of address. Dials also counts dials that still wait, and dials that ended
// with their context; Refused and Conns do not. The counters of a client's address are removed with its
// connection.
func (n *Network) Stats(address string) Stats {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.host(address).stats
}
