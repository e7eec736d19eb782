package faultproxy

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"vigil/internal/protocol/wire"
)

// closeTimeout is how long the proxy waits, after one side has closed, for the other side.
const closeTimeout = time.Second

// state is the state of a connection.
type state uint8

const (
	// stateWaiting: accepted, but not connected to the broker yet.
	stateWaiting state = iota
	// stateOpen: connected to the broker.
	stateOpen
	// stateOrphan: the broker has vanished (Crash). The client's socket stays open, but nothing is sent
	// on it.
	stateOrphan
	// stateClosing: the broker has closed, and a FIN was sent to the client.
	stateClosing
	// stateClosed: both connections are closed.
	stateClosed
)

// conn forwards data between a client and the broker. It has two connections: one from the client to the
// proxy, and one from the proxy to the broker.
type conn struct {
	// Fixed after construction.
	proxy  *Proxy
	client net.Conn // a socket, or in memory
	rec    *record

	// writerDone is closed when forwardLoop writes nothing more to the client. readerDone is closed
	// when readLoop reads nothing more from it.
	writerDone, readerDone chan struct{}
	// inputEnded is set when the client has closed its side, and the broker has read all its data.
	inputEnded atomic.Bool

	// The taps parse the data to and from the broker. Each one is used only by the goroutine that
	// forwards in its direction. With TLS, it is used only by the goroutine that reads or writes the
	// decrypted stream.
	toTap, fromTap tap
	pongs          pongFilter // used only by the goroutine that gets the broker's data first

	// Guarded by proxy.mu.
	cond                 sync.Cond // state, the queues or the active faults changed
	state                state
	backend              net.Conn       // the connection to the broker; nil in stateWaiting
	ownFaults            activeFaults   // faults that affect only this connection
	toBroker, fromBroker dataQueue      // data to and from the broker that was not forwarded yet
	stopReading          bool           // readLoop must end after the present read; set by checkOrphans
	filtered             bool           // the kernel drops the client's packets
	held                 bool           // a fault holds data back; set by updateConnsLocked
	releasedAt           time.Time      // when held last changed: if held is false, the time at which the data was released
	encrypted            []encryptedOps // operations in encrypted bytes that were not forwarded yet
	sent                 int64          // encrypted bytes that were sent to the client
}

func newConn(p *Proxy, raw net.Conn, id int) *conn {
	c := &conn{
		proxy: p, client: raw,
		rec: &record{
			id: id, server: p.name, clientID: uint64(id), remote: raw.RemoteAddr().String(), opened: time.Now(),
			subs: make(map[string]*subscription), inboxes: p.inboxes,
		},
		writerDone: make(chan struct{}),
		readerDone: make(chan struct{}),
		toTap:      newTap(wire.FromClient),
		fromTap:    newTap(wire.FromBroker),
		pongs:      pongFilter{tap: newTap(wire.FromBroker)},
	}
	c.cond.L = &p.mu
	return c
}

// serve connects the client to the broker and forwards data until the connection is closed.
func (c *conn) serve() {
	defer c.proxy.remove(c)
	if !c.connectBackend() {
		close(c.writerDone)
		return
	}
	var loops sync.WaitGroup
	// These goroutines end with the connection. serve waits for them.
	loops.Go(func() {
		defer close(c.readerDone)
		c.readLoop(ToBroker, c.client)
	})
	loops.Go(func() { c.forwardLoop(ToBroker, c.backend, &c.toTap) })
	loops.Go(func() { c.readLoop(FromBroker, c.backend) })
	loops.Go(func() {
		defer close(c.writerDone)
		c.forwardLoop(FromBroker, c.client, &c.fromTap)
	})
	loops.Wait()
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	for c.state == stateOrphan { // after Crash, the client's connection stays open and silent
		c.cond.Wait()
	}
	c.closeLocked()
}

// connectBackend waits until the broker accepts connections, and connects to it. It returns false if
// the connection was closed first.
func (c *conn) connectBackend() bool {
	p := c.proxy
	for {
		p.mu.Lock()
		for c.state == stateWaiting && (p.backend == nil || p.silent || p.brokerFaults.frozen) {
			c.cond.Wait()
		}
		if c.state != stateWaiting {
			p.mu.Unlock()
			return false
		}
		backend, generation := p.backend, p.generation
		p.mu.Unlock()

		conn, err := c.dialBackend(backend)
		p.mu.Lock()
		// Discard the result if the broker was stopped or restarted meanwhile, and try again.
		switch {
		case c.state != stateWaiting:
			p.mu.Unlock()
			if err == nil {
				_ = conn.Close()
			}
			return false
		case p.generation == generation && p.backend != nil && err != nil: // the broker refuses the connection
			c.resetLocked()
			p.mu.Unlock()
			return false
		case p.generation == generation && p.backend != nil: // the client is connected to the present broker
			c.backend, c.state = conn, stateOpen
			p.notifyLocked()
			p.mu.Unlock()
			return true
		}
		p.mu.Unlock()
		if err == nil {
			_ = conn.Close()
		}
	}
}

// dialBackend connects the client to b, directly or with Config.Serve.
func (c *conn) dialBackend(b Backend) (net.Conn, error) {
	if c.proxy.cfg.Serve == nil {
		return b.InProcessConn()
	}
	ours, theirs := net.Pipe()
	if err := c.proxy.cfg.Serve(b, &ClientConn{Conn: theirs, conn: c}); err != nil {
		return nil, errors.Join(err, ours.Close())
	}
	return ours, nil
}

// endWithFIN closes the connection after the broker has closed it, or after CutAt. The client gets a FIN
// after all data that was sent to it. why is the text for the timeline.
func (c *conn) endWithFIN(why string) {
	c.proxy.mu.Lock()
	open := c.state == stateOpen
	switch {
	case open && !c.rec.clientClosed.IsZero(): // the client has closed its side, too
		c.closeLocked()
		open = false
	case open:
		c.state = stateClosing
		c.proxy.logEvent(c.rec, "%s", why)
		_ = c.backend.Close()
		c.cond.Broadcast()
		c.proxy.notifyLocked()
	}
	c.proxy.mu.Unlock()
	if !open {
		return
	}
	c.closeWrite()
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	c.awaitClosed(ctx)
}

// awaitClosed waits until the client has closed its side or ctx is done. Then the connection is closed.
func (c *conn) awaitClosed(ctx context.Context) {
	stop := context.AfterFunc(ctx, func() {
		c.proxy.mu.Lock()
		defer c.proxy.mu.Unlock()
		c.closeLocked()
	})
	defer stop()
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	for c.state != stateClosed {
		c.cond.Wait()
	}
}

// closeWrite sends a FIN.
func (c *conn) closeWrite() {
	if half, ok := c.client.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
}

// orphanLocked makes an open connection an orphan: the connection to the broker is closed, and the
// client's connection stays open and silent.
func (c *conn) orphanLocked() {
	if c.state != stateOpen {
		return
	}
	c.state = stateOrphan
	_ = c.backend.Close()
	_ = c.client.SetWriteDeadline(time.Unix(1, 0)) // ends a pending write to the client
	c.filterLocked()
	c.cond.Broadcast()
}

// orphanCheckTimeout is the timeout of the last read of checkOrphans.
const orphanCheckTimeout = 10 * time.Millisecond

// checkOrphans must be called before the orphans in the scope are reset. It reads once more from each of
// them. If a client has just closed its connection, the proxy then records that this client noticed
// the fault by itself, before the RST.
func (p *Proxy) checkOrphans(s Scope) {
	p.mu.Lock()
	var orphans []*conn
	for c := range p.ownConns {
		if c.state == stateOrphan && s.has(c) {
			c.stopReading = true
			_ = c.client.SetReadDeadline(time.Now().Add(orphanCheckTimeout))
			c.cond.Broadcast()
			orphans = append(orphans, c)
		}
	}
	p.mu.Unlock()
	for _, c := range orphans {
		<-c.readerDone
	}
}

// closeLocked closes both connections. The client gets a FIN, or a RST if data from it is unread.
func (c *conn) closeLocked() {
	if c.state == stateClosed {
		return
	}
	c.state = stateClosed
	c.rec.closedByProxy = c.rec.closedByProxy || c.rec.clientClosed.IsZero()
	if c.backend != nil {
		_ = c.backend.Close()
	}
	_ = c.client.Close()
	c.cond.Broadcast()
}

// resetLocked closes the client's socket with a RST.
func (c *conn) resetLocked() {
	if c.state == stateClosed {
		return
	}
	if c.isUnawareLocked() {
		c.proxy.logEvent(c.rec, "had not noticed the fault, and gets a RST")
	}
	resetConn(c.client)
	c.closeLocked()
}

// isUnawareLocked reports whether the broker has vanished, and the client is known not to have noticed it.
func (c *conn) isUnawareLocked() bool {
	return c.state == stateOrphan && !c.filtered && !c.rec.noticed()
}

// resetConn closes a connection with a RST.
func resetConn(raw net.Conn) {
	if l, ok := raw.(interface{ SetLinger(int) error }); ok {
		_ = l.SetLinger(0) // fails only on a closed connection
	}
	_ = raw.Close()
}

// clientClosedLocked reports whether the client has closed its side, even if the proxy has not read the
// FIN yet. Such a client does not reconnect after a fault that begins now.
func (c *conn) clientClosedLocked() bool {
	if !c.rec.clientClosed.IsZero() {
		return true
	}
	if socket, ok := c.client.(*net.TCPConn); ok {
		return peerClosed(socket)
	}
	client, ok := c.proxy.memClients[c.rec.remote]
	if !ok {
		return false
	}
	_, err := client.Read(nil) // reads nothing, and fails if the connection is closed
	return errors.Is(err, net.ErrClosed)
}

// inMemory reports whether the client is connected without a socket.
func (c *conn) inMemory() bool {
	_, socket := c.client.(*net.TCPConn)
	return !socket
}
