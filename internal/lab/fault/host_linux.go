package fault

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/vishvananda/netns"
)

// answerTimeout is the timeout for the first answer of a new host. The answer normally takes one round
// trip on virtual links. Up to three SYNs may be needed.
const answerTimeout = 5 * time.Second

// probePort is a port on which no program listens. If a new host refuses a connection to this port, it is
// reachable.
const probePort = 9

// Host is the host of a broker or a client: a network namespace that is connected to a port of the
// Switch. Its methods may be called concurrently.
type Host struct {
	// Fixed after construction.
	number int // host number, the last byte of the address
	sw     *Switch
	router *Router // nil without a router; closed by Close

	mu        sync.Mutex     // held during a whole operation on this host, up to answerTimeout
	ns        netns.NsHandle // the host's network namespace
	cable     *cable         // the link to the switch
	processes []*Process     // started on this host; some may have ended
	closed    bool
}

// Addr returns the address of the host. It never changes.
func (h *Host) Addr() netip.Addr { return hostAddr(h.number) }

// Switch returns the switch that the host is connected to. Use it to create more hosts, for example for
// clients. All Sites share one switch. When the last Site is closed, this switch is closed with all its
// hosts.
func (h *Host) Switch() *Switch { return h.sw }

// Router returns the router between the host and the switch, or nil if the host is not behind one.
func (h *Host) Router() *Router { return h.router }

// Drop makes the switch drop all packets in direction dir, in addition to earlier calls. Links stay up,
// and processes get no error. After Drop has returned, no packet passes the switch. On a link with a
// delay, frames that have already passed the switch still arrive at the host.
func (h *Host) Drop(dir Direction) error {
	return h.do("drop packets", func() error { return h.cable.drop(dir) })
}

// DropFlags makes the switch drop the TCP segments in direction dir that have any of the flags. It
// replaces the flags of earlier calls. Heal ends it.
//
// For example, drop FIN and then end a process: its peers keep an open connection, until the host
// answers their next packet with RST. If FIN|RST are dropped, the peers get no answer on this
// connection at all, but new connections to the host work.
func (h *Host) DropFlags(dir Direction, flags Flags) error {
	return h.do("drop segments", func() error { return h.cable.dropFlags(dir, flags) })
}

// DropPort makes the switch drop the TCP segments in direction dir whose source or destination is the port. It
// replaces earlier calls. Heal ends it. So a server can lose only its clients, or only its routes.
func (h *Host) DropPort(dir Direction, port uint16) error {
	return h.do("drop a port", func() error { return h.cable.dropPort(dir, port) })
}

// Heal ends Drop, DropFlags and DropPort, in both directions. It does not change the impairments of the link.
func (h *Host) Heal() error {
	return h.do("heal", h.cable.heal)
}

// Impair sets loss, delay and rate of the host's link, for each direction in dir. It replaces the
// earlier impairment; the zero Impairment makes the link perfect. Heal and Reboot do not change
// impairments. Drop also works on an impaired link.
//
// Packets to the host pass the delay first, then the rate limit, then the random loss. Packets from the
// host pass the rate limit first, then the delay, then the loss. When a delay begins or ends, single
// frames may arrive twice, out of order or not at all. If Impair returns an error, part of im may be in
// effect. If the kernel lacks a feature, the error is an *UnsupportedError.
func (h *Host) Impair(dir Direction, im Impairment) error {
	if err := im.validate(); err != nil {
		return fmt.Errorf("fault: impair link of %s: %w", h.Addr(), err)
	}
	return h.do("impair link", func() error { return h.cable.impair(dir, im) })
}

// do calls change while it holds mu. operation is the beginning of the error text if change fails, such
// as "drop packets".
func (h *Host) do(operation string, change func() error) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return ErrClosed
	}
	if err := change(); err != nil {
		return fmt.Errorf("fault: %s of %s: %w", operation, h.Addr(), err)
	}
	return nil
}

// Dropped returns how many packets to and from the host were dropped since the host was created. It
// counts packets that were dropped by Drop, DropFlags and DropPort, and by the Loss and MTU of an Impairment. It
// does not count packets that were dropped because of a full queue. A large segment that the kernel has
// not split into frames counts as one packet.
func (h *Host) Dropped() (packets uint64, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return h.cable.oldDrops, nil // Close has removed all rules
	}
	packets, err = h.cable.dropped()
	if err != nil {
		return packets, fmt.Errorf("fault: count packets of %s: %w", h.Addr(), err)
	}
	return packets, nil
}

// Inside runs f in the host's network namespace. A socket that f opens stays there, so this process can listen on the host,
// or reach its loopback address during a fault. f must use IP addresses, because package net dials names on other goroutines.
func (h *Host) Inside(f func() error) error {
	return h.do("enter the namespace", func() error { return inNamespace(h.ns, f) })
}

// Kill kills all processes on the host and waits until they have been reaped. Their peers get a FIN
// or RST, unless packets from the host are dropped.
func (h *Host) Kill() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.kill()
}

// kill does the same as Kill. The caller must hold mu.
func (h *Host) kill() {
	for _, p := range h.processes {
		p.Kill()
	}
	h.processes = nil
}

// Reboot simulates a power loss and a new start. It drops all packets, kills the processes and
// deletes the namespace with all connections. Then it creates the host again with the same
// addresses. When Reboot returns, the new host is reachable.
//
// The old link is deleted before the new one is created. So no packet of the old host ever arrives, such
// as the FIN of a killed process. The new host answers packets of old connections with RST. The
// impairments of the link do not change.
func (h *Host) Reboot() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return ErrClosed
	}
	if err := h.cable.drop(Both); err != nil {
		return fmt.Errorf("fault: reboot %s: %w", h.Addr(), err)
	}
	h.kill()
	impaired := h.cable.impaired // the new link gets the same impairments
	if err := h.cable.impair(Both, Impairment{}); err != nil {
		return fmt.Errorf("fault: reboot %s: %w", h.Addr(), err)
	}
	if err := h.destroy(); err != nil {
		return fmt.Errorf("fault: reboot %s: delete: %w", h.Addr(), err)
	}
	if err := h.create(); err != nil {
		return fmt.Errorf("fault: reboot %s: create again: %w", h.Addr(), err)
	}
	for _, one := range Both.split() {
		if err := h.cable.impair(one, impaired[one.index()]); err != nil {
			return fmt.Errorf("fault: reboot %s: impair link: %w", h.Addr(), err)
		}
	}
	return nil
}

// Close drops all packets of the host, kills its processes and deletes the host. Later calls do
// nothing.
func (h *Host) Close() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return nil
	}
	var errs []error
	errs = append(errs, h.cable.drop(Both))
	h.kill()
	errs = append(errs, h.destroy(), h.cable.disconnect(), h.cable.heal())
	if h.router != nil {
		errs = append(errs, h.router.close())
	}
	h.closed = true
	h.sw.removeHost(h.number)
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("fault: close host %s: %w", h.Addr(), err)
	}
	return nil
}

// start starts p in the host's namespace. Call it on a locked thread.
func (h *Host) start(p *Process) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed || !h.ns.IsOpen() {
		return ErrClosed
	}
	leave, err := enter(h.ns)
	if err != nil {
		return err
	}
	err = p.cmd.Start()
	leave()
	if err != nil {
		return err
	}
	alive := h.processes[:0]
	for _, old := range h.processes {
		select {
		case <-old.done:
		default:
			alive = append(alive, old)
		}
	}
	h.processes = append(alive, p)
	return nil
}

// create creates the namespace and its link, ends Drop and DropFlags, and waits until the host is
// reachable. The caller must hold mu, unless the host is new.
func (h *Host) create() error {
	ns, err := newNamespace()
	if err != nil {
		return err
	}
	h.ns = ns
	if h.router == nil {
		err = h.cable.connect(ns)
	} else {
		err = h.connectRouter()
	}
	if err != nil {
		return err
	}
	if err := h.cable.heal(); err != nil {
		return err
	}
	return waitReachable(h.Addr())
}

// connectRouter creates the link between the host and its router. If the router is new, it also creates
// the link between the router and the switch.
func (h *Host) connectRouter() error {
	if !h.cable.ns.IsOpen() {
		if err := h.cable.connect(h.router.ns); err != nil {
			return err
		}
	}
	return h.router.connectHost(h.ns)
}

// destroy deletes the host's link and closes its namespace. The kernel deletes the namespace when no
// process or socket uses it any more.
func (h *Host) destroy() error {
	if !h.ns.IsOpen() {
		return nil
	}
	var err error
	if h.router == nil {
		err = h.cable.disconnect()
	} else {
		err = h.router.disconnectHost()
	}
	// If this fails, the kernel still deletes the namespace, but only after its TCP connections
	// have timed out.
	_ = inNamespace(h.ns, destroyOrphans)
	h.ns.Close()
	return err
}

// waitReachable returns nil once the host at addr has refused a connection. Then packets pass both
// ways.
func waitReachable(addr netip.Addr) error {
	target := netip.AddrPortFrom(addr, probePort).String()
	conn, err := net.DialTimeout("tcp4", target, answerTimeout)
	switch {
	case err == nil:
		conn.Close()
		return fmt.Errorf("a program listens on %s", target)
	case errors.Is(err, syscall.ECONNREFUSED):
		return nil
	default:
		return fmt.Errorf("no answer: %w", err)
	}
}
