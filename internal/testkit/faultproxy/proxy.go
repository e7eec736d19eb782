package faultproxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"vigil/internal/base/humantime"
	"vigil/internal/testkit/memnet"
)

const (
	// maxConns is the maximum number of open connections. Further ones are reset.
	maxConns = 4096
	// maxEnded is the number of closed connections whose records are kept.
	maxEnded = 256
	// maxTranscripts is the maximum number of connections in one Transcript.
	maxTranscripts = 32
	// memoryAddress is the address of a proxy that has no socket (Config.InMemory).
	memoryAddress = "broker:4222"
)

// Proxy runs a broker, and forwards the data between the broker and its clients. Its methods may be
// called concurrently.
type Proxy struct {
	// Fixed after Start.
	*Cluster
	name        string // of the broker, unique in the cluster
	cfg         Config
	tcp         *tcpListener    // nil with Config.InMemory
	memory      *memnet.Network // for InProcessConn, even if there is a socket
	memListener net.Listener    // listens in memory
	addr        net.Addr
	reports     reportReceiver
	wg          sync.WaitGroup // accept loops, connections, and calls of Backend.LameDuck
	publisher   publisher      // has its own lock
	restarting  chanLock       // held during Restart and Close, so that only one broker runs

	// Guarded by Cluster.mu.
	backend      Backend // the running broker; nil while it is down
	generation   int     // incremented by each Restart
	closed       bool
	crashed      bool                    // after Crash: dials get no answer
	refusing     bool                    // dials are refused
	silent       bool                    // dials are accepted, but get no INFO
	lameDuck     bool                    // the backend is in lame duck mode
	brokerFaults activeFaults            // faults that affect all clients
	clientFaults map[string]activeFaults // by client name: faults that affect only this client
	ownConns     map[*conn]struct{}      // the part of Cluster.conns that goes to this broker
	memClients   map[string]net.Conn     // the clients' ends of in-memory connections, by their addresses
	ownFault     *affectedConns          // the last fault of this broker that affected a client, or nil
}

// Start starts a broker and a proxy in front of it. Clients can connect when it returns.
func Start(cfg Config) (*Proxy, error) {
	p := &Proxy{
		cfg:          cfg,
		memory:       memnet.New(),
		clientFaults: make(map[string]activeFaults),
		ownConns:     make(map[*conn]struct{}),
		memClients:   make(map[string]net.Conn),
		publisher:    publisher{lock: newChanLock()},
		restarting:   newChanLock(),
	}
	p.reports.proxy = p
	address := memoryAddress
	if !cfg.InMemory {
		tcp, err := listenTCP(cfg.Port)
		if err != nil {
			return nil, err
		}
		p.tcp, address = tcp, tcp.addr().String()
		if p.reports.listener, err = listenTCP(0); err != nil {
			return nil, errors.Join(err, p.closeListeners())
		}
	}
	if cfg.DropPackets && (cfg.InMemory || !canFilter) {
		return nil, errors.Join(ErrNoPacketFilter, p.closeListeners())
	}
	if cfg.DropPackets {
		if err := CheckDropPackets(); err != nil {
			return nil, errors.Join(err, p.closeListeners())
		}
	}
	// The listener in memory has the same address as the socket.
	memListener, err := p.memory.Listen(address)
	if err != nil {
		return nil, errors.Join(err, p.closeListeners())
	}
	p.memListener, p.addr = memListener, memListener.Addr()
	if p.tcp != nil {
		p.addr = p.tcp.addr()
	}
	if p.backend, err = cfg.StartBroker(p.addr); err != nil {
		return nil, errors.Join(fmt.Errorf("start the broker: %w", err), p.closeListeners())
	}
	p.Cluster = clusterOf(p.backend)
	p.name = p.join()
	p.mu.Lock()
	p.logEvent(nil, "listens at %s", p.URL())
	p.mu.Unlock()
	p.reports.start()
	// These goroutines end when their listener is closed. Close waits for them.
	p.wg.Go(func() { p.accept(p.memListener.Accept) })
	if p.tcp != nil {
		p.wg.Go(func() { p.accept(p.tcp.accept) })
	}
	return p, nil
}

func (p *Proxy) closeListeners() error {
	err := p.reports.close()
	if p.tcp != nil {
		err = errors.Join(err, p.tcp.close())
	}
	if p.memListener != nil {
		err = errors.Join(err, p.memListener.Close())
	}
	return err
}

// Backend returns the running broker, or nil while it is down.
func (p *Proxy) Backend() Backend {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.backend
}

// Running reports whether the broker runs. It returns false after Crash, Kill and LameDuck, until Restart.
// The channel is closed when the answer may have changed.
func (p *Proxy) Running() (running bool, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.backend != nil && !p.lameDuck, p.changed
}

// silentLocked reports whether the broker is silent for all clients, also for new ones.
func (p *Proxy) silentLocked() bool {
	return p.backend == nil || p.brokerFaults.frozen || p.brokerFaults.blackHole != 0
}

// URL returns the URL for clients: tls:// with TLS, nats:// without. With Config.InMemory there is no
// socket at this address: clients must use InProcessConn.
func (p *Proxy) URL() string {
	if p.cfg.TLS {
		return "tls://" + p.addr.String()
	}
	return "nats://" + p.addr.String()
}

// InProcessConn connects a client in this process without a socket. Writes are buffered, as with TCP.
func (p *Proxy) InProcessConn() (net.Conn, error) {
	p.mu.Lock()
	refused := p.refusing || p.closed
	p.mu.Unlock()
	if refused {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: p.addr, Err: errRefused}
	}
	conn, err := p.memory.DialContext(context.Background(), "tcp", p.memListener.Addr().String())
	if err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.memClients[conn.LocalAddr().String()] = conn
	}
	return conn, err
}

// accept serves the connections that acceptNext returns, until the listener is closed.
func (p *Proxy) accept(acceptNext func() (net.Conn, error)) {
	for {
		raw, err := acceptNext()
		if err != nil {
			return // closed
		}
		p.admit(raw)
	}
}

// admit starts serving a connection. It resets the connection if the proxy refuses connections, is
// closed or has too many.
func (p *Proxy) admit(raw net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.refusing || len(p.ownConns) >= maxConns {
		resetConn(raw)
		return
	}
	p.lastID++
	c := newConn(p, raw, p.lastID)
	p.conns[c] = struct{}{}
	p.ownConns[c] = struct{}{}
	text := "connected from " + c.rec.remote
	if p.size > 1 {
		text += " to " + p.name
	}
	if p.backend == nil || p.silent || p.brokerFaults.frozen {
		text += ", and gets no answer"
	}
	p.logEvent(c.rec, "%s", text)
	c.filterLocked()
	c.held = c.heldLocked()
	if p.silent || p.silentLocked() {
		p.matchRedialLocked(c)
	}
	p.notifyLocked()
	// This goroutine ends with the connection. Close closes it, and waits.
	p.wg.Go(c.serve)
}

// remove moves the record of a closed connection from conns to ended.
func (p *Proxy) remove(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, c)
	delete(p.ownConns, c)
	delete(p.memClients, c.rec.remote)
	c.rec.ended = time.Now()
	if p.ended = append(p.ended, c.rec); len(p.ended) > maxEnded {
		p.ended = slices.Delete(p.ended, 0, 1)
	}
	p.notifyLocked()
}

// Restart starts a new broker at the same address. If the old one still runs, it is killed first. All
// faults of the whole broker end; faults of single clients stay active. Old connections are reset, as by
// a host that has rebooted.
func (p *Proxy) Restart() error {
	p.restarting.lock()
	defer p.restarting.unlock()
	p.mu.Lock()
	running, closed := p.backend != nil, p.closed
	p.mu.Unlock()
	if closed {
		return ErrClosed
	}
	if running {
		if err := p.Kill(Scope{}); err != nil {
			return err
		}
	}
	p.checkOrphans(Scope{}) // for orphans, see stateOrphan
	backend, err := p.cfg.StartBroker(p.addr)
	if err != nil {
		return fmt.Errorf("restart: %w", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.logEvent(nil, "Restart: back at the same address, without memory of its clients")
	// Kill or Crash has disconnected all clients from the old broker. But the sockets of some are still
	// open, for example in stateOrphan or stateWaiting. These clients get a RST.
	p.matchMovesLocked()
	for c := range p.ownConns {
		if c.state != stateOpen {
			c.resetLocked()
		}
	}
	p.backend = backend
	p.generation++
	p.crashed, p.refusing, p.silent, p.lameDuck = false, false, false, false
	p.brokerFaults = activeFaults{}
	p.updateConnsLocked()
	p.updateListenerLocked()
	return nil
}

// Close stops the broker, closes all connections and waits until all goroutines have ended.
func (p *Proxy) Close() error {
	p.restarting.lock()
	defer p.restarting.unlock()
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil
	}
	p.closed = true
	backend := p.backend
	p.backend = nil
	for c := range p.ownConns {
		c.closeLocked()
	}
	p.updateConnsLocked()
	p.mu.Unlock()
	err := p.closeListeners()
	if backend != nil {
		backend.Stop()
	}
	p.publisher.lock.lock()
	p.publisher.close()
	p.publisher.lock.unlock()
	p.wg.Wait()
	return err
}

// sinceStart formats t as the time since the proxy was started.
func (p *Proxy) sinceStart(t time.Time) string {
	return fmt.Sprintf("%9s", humantime.Seconds(t.Sub(p.started)))
}

// logEvent adds an event to the timeline. The caller must hold mu. rec is nil for the broker.
func (p *Proxy) logEvent(rec *record, format string, args ...any) {
	p.timeline.add(event{at: time.Now(), server: p.name, rec: rec, text: fmt.Sprintf(format, args...)})
}

// updateConnsLocked must be called after a change of the active faults. It applies them to all
// connections.
func (p *Proxy) updateConnsLocked() {
	for c := range p.ownConns {
		c.filterLocked()
		if held := c.heldLocked(); held != c.held {
			c.held, c.releasedAt = held, time.Now()
		}
		c.recordLoginBySubLocked(time.Now())
		c.cond.Broadcast()
	}
	p.notifyLocked()
}

// Timeline returns all events of the broker and its clients as text.
func (p *Proxy) Timeline() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.timelineLocked()
}

func (p *Proxy) timelineLocked() string {
	var b strings.Builder
	p.writeLocked(&b, &p.timeline, func(*record) bool { return true })
	return strings.TrimSuffix(b.String(), "\n")
}

// writeLocked writes a timeline, and the present state of the connections for which wanted returns true.
func (p *Proxy) writeLocked(b *strings.Builder, t *timeline, wanted func(*record) bool) {
	now := time.Now()
	open, unaware := p.openLocked(), p.unawareLocked()
	none := len(open)+len(unaware) == 0
	other := func(r *record) bool { return !wanted(r) }
	t.write(b, now, p.sinceStart, slices.DeleteFunc(open, other), slices.DeleteFunc(unaware, other))
	if none {
		fmt.Fprintf(b, "%s  %-12s  no client is connected\n", p.sinceStart(now), "now")
	}
}

// unawareLocked returns the connections whose clients have not noticed yet that their broker is gone. It
// leaves out those whose packets are dropped: the client's FIN is dropped, too, so the proxy cannot know.
func (p *Proxy) unawareLocked() []*record {
	p.matchMovesLocked()
	return recordsOfConns(p.selectLocked(func(c *conn) bool { return c.isUnawareLocked() }))
}

// Transcript returns the operations, such as SUB and PING, that were sent on the connections of the
// client called name, or of all clients if name is "". It contains the last 32 connections, and only the
// first and last operations of a long one. A line begins with > for data to the broker, and with < for
// data to the client. Passwords and tokens are left out.
func (p *Proxy) Transcript(name string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	chosen := slices.DeleteFunc(p.recordsLocked(), func(r *record) bool { return r.server != p.name || name != "" && r.name != name })
	var b strings.Builder
	for _, r := range chosen[max(0, len(chosen)-maxTranscripts):] {
		b.WriteString(r.transcript(p.sinceStart))
	}
	return strings.TrimSuffix(b.String(), "\n")
}
