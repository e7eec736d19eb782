package faultproxy

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Scope selects the connections that a fault affects. The zero value selects all, and the fault then
// affects the broker itself, too. [Named] and [Numbered] return other scopes.
type Scope struct {
	kind scopeKind
	name string // for scopeNamed
	id   uint64 // for scopeNumbered
}

type scopeKind uint8

const (
	scopeWhole scopeKind = iota
	scopeNamed
	scopeNumbered
)

// isPartial reports whether the scope selects only some connections, not the whole broker.
func (s Scope) isPartial() bool { return s.kind != scopeWhole }

// Named selects the clients with that name in their CONNECT. A lasting fault also affects connections
// that they make later.
func Named(name string) Scope { return Scope{kind: scopeNamed, name: name} }

// Numbered selects a single connection by the client_id in its INFO.
func Numbered(id uint64) Scope { return Scope{kind: scopeNumbered, id: id} }

func (s Scope) String() string {
	switch s.kind {
	case scopeNamed:
		return "client " + strconv.Quote(s.name)
	case scopeNumbered:
		return "connection " + decimal(s.id)
	default:
		return "broker"
	}
}

// has reports whether a connection is in the scope. The caller must hold Cluster.mu.
func (s Scope) has(c *conn) bool {
	switch s.kind {
	case scopeNamed:
		return c.rec.hasConnect && c.rec.name == s.name
	case scopeNumbered:
		return c.rec.clientID == s.id
	default:
		return true
	}
}

// ErrNoClient is returned, wrapped, if a fault such as Reset finds no connection in its scope. Lasting
// faults such as Latency do not return it, because they also affect later connections.
var ErrNoClient = errors.New("no such client is connected")

// startFaultLocked adds a fault to the timeline and records the connections that it affects. text is the
// fault's name, optionally followed by a colon and details.
func (p *Proxy) startFaultLocked(s Scope, text string, effect impact) error {
	now := time.Now()
	if p.closed {
		return ErrClosed
	}
	name, _, _ := strings.Cut(text, ":")
	if s.isPartial() {
		text += " of " + s.String()
		name += " of " + s.String()
	}
	if effect >= impactCloseConns && s.isPartial() && !p.hasOpenLocked(s) {
		return fmt.Errorf("%s: %w", text, ErrNoClient)
	}
	event := text
	if effect == impactVanish || effect == impactHoldsData {
		event += "; connections stay open"
	}
	p.logEvent(nil, "%s", event)
	if effect == impactNone {
		return nil
	}
	p.recordFaultLocked(&faultEffect{at: now, text: text, name: name, impact: effect}, s)
	return nil
}

// hasOpenLocked reports whether an open connection is in the scope.
func (p *Proxy) hasOpenLocked(s Scope) bool {
	for c := range p.ownConns {
		if s.has(c) && c.state == stateOpen {
			return true
		}
	}
	return false
}

// change begins or ends a lasting fault: it calls edit with the active faults of the scope.
func (p *Proxy) change(s Scope, text string, effect impact, edit func(*activeFaults)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.changeLocked(s, text, effect, edit)
}

// changeLocked implements change for callers that hold p.mu.
func (p *Proxy) changeLocked(s Scope, text string, effect impact, edit func(*activeFaults)) error {
	if err := p.startFaultLocked(s, text, effect); err != nil {
		return err
	}
	switch s.kind {
	case scopeWhole:
		edit(&p.brokerFaults)
	case scopeNamed:
		faults := p.clientFaults[s.name]
		edit(&faults)
		p.clientFaults[s.name] = faults
		if faults == (activeFaults{}) {
			delete(p.clientFaults, s.name)
		}
	case scopeNumbered:
		for c := range p.ownConns {
			if s.has(c) {
				edit(&c.ownFaults)
			}
		}
	}
	p.updateConnsLocked()
	p.updateListenerLocked()
	return nil
}

// BlackHole holds back all data in direction d. The connections stay open. After Heal the data arrives,
// late but complete.
func (p *Proxy) BlackHole(s Scope, d Direction) error {
	return p.change(s, "BlackHole "+d.String(), impactHoldsData, func(c *activeFaults) { c.blackHole |= d })
}

// Freeze makes the broker look like a process that was stopped with SIGSTOP: its kernel still accepts
// connections and data, but clients get no answer. The broker itself continues to run. The data that it
// sends meanwhile arrives after Thaw.
func (p *Proxy) Freeze(s Scope) error {
	return p.change(s, "Freeze", impactHoldsData, func(c *activeFaults) { c.frozen = true })
}

// Thaw ends Freeze.
func (p *Proxy) Thaw(s Scope) error {
	return p.change(s, "Thaw", impactNone, func(c *activeFaults) { c.frozen = false })
}

// Latency delays all data by d, in each direction. Latency 0 ends the delay.
func (p *Proxy) Latency(s Scope, d time.Duration) error {
	return p.change(s, "Latency "+d.String(), impactNone, func(c *activeFaults) { c.delay = max(0, d) })
}

// Bandwidth limits each connection to rate bytes per second, in each direction. Rate 0 removes the limit.
func (p *Proxy) Bandwidth(s Scope, rate int) error {
	return p.change(s, "Bandwidth "+decimal(uint64(max(0, rate)))+" B/s", impactNone, func(c *activeFaults) { c.rate = max(0, rate) })
}

// SlowReader makes each client read only rate bytes per second from the broker. Further data is queued
// in the broker, which may close the connection of such a slow consumer. Rate 0 removes the limit.
func (p *Proxy) SlowReader(s Scope, rate int) error {
	return p.change(s, "SlowReader "+decimal(uint64(max(0, rate)))+" B/s", impactReconnect, func(c *activeFaults) { c.readRate = max(0, rate) })
}

// Refuse refuses new connections until Heal.
func (p *Proxy) Refuse() error { return p.changeDials("RefuseConnects", func() { p.refusing = true }) }

// Silence accepts new connections, but sends nothing on them until Heal. Then they work normally.
func (p *Proxy) Silence() error {
	return p.changeDials("AcceptAndSayNothing", func() { p.silent = true })
}

// changeDials begins a fault of new connections. set must set the field of p that represents the fault.
func (p *Proxy) changeDials(text string, set func()) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.startFaultLocked(Scope{}, text, impactNone); err != nil {
		return err
	}
	set()
	p.updateConnsLocked()
	p.updateListenerLocked()
	return nil
}

// updateListenerLocked applies the present faults to the listening socket.
func (p *Proxy) updateListenerLocked() {
	if p.tcp == nil || p.closed {
		return
	}
	err := p.tcp.refuse(p.refusing)
	if p.cfg.DropPackets && !p.refusing { // a dial needs both directions, so a black hole in one is enough
		err = errors.Join(err, p.tcp.drop(p.crashed || p.brokerFaults.blackHole != 0))
	}
	if err != nil {
		p.logEvent(nil, "cannot change the listening socket: %v", err)
	}
}

// filterLocked installs or removes the packet filter of the client's socket, as the present faults
// require.
func (c *conn) filterLocked() {
	if !c.proxy.cfg.DropPackets || c.state == stateClosed {
		return
	}
	drop := c.state == stateOrphan || c.faults().blackHole&ToBroker != 0
	if drop == c.filtered || c.inMemory() {
		return
	}
	if err := dropConn(c.client, drop); err != nil {
		c.proxy.logEvent(c.rec, "cannot drop its packets: %v", err)
		return
	}
	c.filtered = drop
}

// Heal ends all lasting faults of the scope except Freeze. If the scope is a client, Heal also resets
// its connections that Crash has left open.
func (p *Proxy) Heal(s Scope) error {
	if s.isPartial() {
		p.checkOrphans(s)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !s.isPartial() {
		p.silent = false
		// A broker that is down or in lame duck mode accepts no connections, with or without a fault.
		p.refusing = p.refusing && (p.backend == nil || p.lameDuck)
	}
	p.matchMovesLocked()
	for c := range p.ownConns {
		if s.isPartial() && s.has(c) && c.state == stateOrphan {
			c.resetLocked()
		}
	}
	return p.changeLocked(s, "Heal", impactNone, func(c *activeFaults) { *c = activeFaults{frozen: c.frozen} })
}

// CutAt closes each connection of the scope after exactly n more bytes were sent to the client. So the
// client can get its FIN in the middle of a message.
func (p *Proxy) CutAt(s Scope, n int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.startFaultLocked(s, "CutAt "+decimal(uint64(max(0, n)))+" bytes", impactCloseConns); err != nil {
		return err
	}
	for c := range p.ownConns {
		if s.has(c) {
			c.fromBroker.cut(n)
			c.cond.Broadcast()
		}
	}
	return nil
}

// Reset closes the connections of the scope with a RST.
func (p *Proxy) Reset(s Scope) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.startFaultLocked(s, "Reset", impactCloseConns); err != nil {
		return err
	}
	for c := range p.ownConns {
		if s.has(c) {
			c.resetLocked()
		}
	}
	p.notifyLocked()
	return nil
}

// Crash makes the broker vanish, as if its host had lost power: clients get no FIN and no RST. When
// Crash returns, the broker has stopped, and no more data reaches a client. New connections are
// accepted but get no INFO; with DropPackets they are not even accepted. Restart resets the old
// connections that clients have not closed yet.
//
// If the scope is a client, the broker continues to run and only this client's connections are lost:
// nothing arrives on them, and Heal resets them.
func (p *Proxy) Crash(s Scope) error {
	p.mu.Lock()
	text := "Crash: vanished without a FIN"
	if p.cfg.DropPackets {
		text += "; the kernel drops incoming packets"
	}
	if err := p.startFaultLocked(s, text, impactVanish); err != nil {
		p.mu.Unlock()
		return err
	}
	var lost []*conn
	for c := range p.ownConns {
		if s.has(c) && c.state == stateOpen {
			c.orphanLocked()
			lost = append(lost, c)
		}
	}
	backend := p.downLocked(s, &p.crashed)
	p.mu.Unlock()
	for _, c := range lost {
		<-c.writerDone
	}
	p.stop(backend)
	return nil
}

// Kill stops the broker as SIGKILL does: the kernel sends each client a FIN, and refuses new
// connections. If the scope is a client, the broker continues to run and only this client gets a FIN.
func (p *Proxy) Kill(s Scope) error {
	p.mu.Lock()
	if err := p.startFaultLocked(s, "Kill: connections closed", impactCloseConns); err != nil {
		p.mu.Unlock()
		return err
	}
	for c := range p.ownConns {
		if s.has(c) {
			c.closeLocked()
		}
	}
	backend := p.downLocked(s, &p.refusing)
	p.updateListenerLocked()
	p.notifyLocked()
	p.mu.Unlock()
	p.stop(backend)
	return nil
}

// downLocked marks the broker as down if the scope is the whole broker. It also sets newDials, which
// determines how dials are handled from now on: &p.refusing or &p.crashed. If downLocked returns the old
// broker, the caller must release the lock and then stop this broker.
func (p *Proxy) downLocked(s Scope, newDials *bool) (old Backend) {
	if s.isPartial() || p.backend == nil {
		return nil
	}
	old, p.backend = p.backend, nil
	*newDials = true
	p.updateConnsLocked()
	p.updateListenerLocked()
	return old
}

// stop stops the result of downLocked, which may be nil.
func (p *Proxy) stop(backend Backend) {
	if backend != nil {
		backend.Stop()
	}
}

// LameDuck starts the broker's lame duck mode: the broker announces to the clients that it will stop,
// closes their connections one by one, and stops. New connections are refused from now on. LameDuck
// returns at once.
func (p *Proxy) LameDuck() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.backend == nil {
		return fmt.Errorf("lame duck: %w", ErrDown)
	}
	if err := p.startFaultLocked(Scope{}, "LameDuck", impactReconnect); err != nil {
		return err
	}
	p.refusing, p.lameDuck = true, true
	p.updateListenerLocked()
	p.notifyLocked()
	backend := p.backend
	// This goroutine ends when the broker has stopped. Restart and Close stop it, and Close waits.
	p.wg.Go(backend.LameDuck)
	return nil
}
