package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/internal/protocol/wire"
	"vigil/internal/testkit/memnet"
)

const address = "broker:4222"

// peer simulates a broker: it logs clients in, answers PINGs, routes messages among its
// connections' subscriptions if the subjects are equal, and records
// all operations that it receives.
type peer struct {
	t    testing.TB
	net  *memnet.Network
	addr string
	info wire.InfoLine
	// answer, if set before the start, is the reply to each request.
	answer string
	// script, if set, replaces all of the above for a connection. Set it with mu
	// held once the peer has started.
	script func(*peerConn)
	// deniesSubs makes the peer refuse each SUB, as a permission does.
	deniesSubs atomic.Bool

	mu    sync.Mutex
	l     net.Listener
	conns []*peerConn
	wg    sync.WaitGroup
}

// peerConn is one connection to a peer.
type peerConn struct {
	peer         *peer
	nc           net.Conn
	mute         bool // guarded by peer.mu: answers no PING
	mum          bool // guarded by peer.mu: delivers nothing
	mutesAtUnsub bool // guarded by peer.mu: mute is set at the next UNSUB
	over         bool // guarded by peer.mu: the connection has ended

	mu     sync.Mutex // over writes and ops
	ops    []string
	bodies []string // the payloads of PUB and HPUB
	subs   map[string]string
	broken error // what ended the stream
}

func newPeer(t testing.TB, n *memnet.Network) *peer {
	return &peer{t: t, net: n, addr: address, info: wire.InfoLine{ServerID: "N", ServerName: "peer", Version: "2.15.2",
		Proto: 1, Headers: true, MaxPayload: 1 << 20}}
}

// start listens; it may be called again after stop or Vanish.
func (p *peer) start() *peer {
	l, err := p.net.Listen(p.addr)
	if err != nil {
		p.t.Fatal(err)
	}
	p.mu.Lock()
	p.l = l
	p.mu.Unlock()
	p.wg.Go(func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			c := &peerConn{peer: p, nc: nc, subs: make(map[string]string)}
			p.mu.Lock()
			p.conns = append(p.conns, c)
			p.mu.Unlock()
			p.wg.Go(c.serve)
		}
	})
	return p
}

// stop closes the listener and every connection.
func (p *peer) stop() {
	p.mu.Lock()
	p.l.Close()
	for _, c := range p.conns {
		c.nc.Close()
	}
	p.mu.Unlock()
	p.wg.Wait()
}

// conn returns the connection with this number, the first being 0.
func (p *peer) conn(i int) *peerConn {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	if i >= len(p.conns) {
		p.t.Fatalf("connection %d of %d", i, len(p.conns))
	}
	return p.conns[i]
}

// inUse returns the latest connection that has not ended. While the server is in lame duck mode, the client opens
// others to look for another server.
func (p *peer) inUse() *peerConn {
	for i := p.count() - 1; i >= 0; i-- {
		if c := p.conn(i); !p.ended(c) {
			return c
		}
	}
	p.t.Fatal("no connection")
	return nil
}

func (p *peer) ended(c *peerConn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return c.over
}

// open returns the number of connections that have not ended.
func (p *peer) open() int {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	n := 0
	for _, c := range p.conns {
		if !c.over {
			n++
		}
	}
	return n
}

// lately returns the payloads from all connections after the first, and the error of those with payloads.
func (p *peer) lately() (payloads []string, err error) {
	synctest.Wait()
	for i := 1; i < p.count(); i++ {
		if got, broken := p.conn(i).payloads(); len(got) > 0 || broken != nil {
			payloads, err = append(payloads, got...), broken
		}
	}
	return payloads, err
}

// set changes a connection's flags.
func (c *peerConn) set(mute, mum bool) {
	c.peer.mu.Lock()
	defer c.peer.mu.Unlock()
	c.mute, c.mum = mute, mum
}

func (c *peerConn) muteAfterUnsub() {
	c.peer.mu.Lock()
	defer c.peer.mu.Unlock()
	c.mutesAtUnsub = true
}

func (p *peer) count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.conns)
}

func (c *peerConn) serve() {
	defer func() {
		c.nc.Close()
		c.peer.mu.Lock()
		c.over = true
		c.peer.mu.Unlock()
	}()
	c.peer.mu.Lock()
	script := c.peer.script
	c.peer.mu.Unlock()
	if script != nil {
		script(c)
		return
	}
	c.send(string(wire.AppendInfo(nil, &c.peer.info)))
	c.read()
}

// read handles the received operations until the stream ends.
func (c *peerConn) read() {
	parser := wire.Parser{MaxPayload: 64 << 20}
	var pending []byte
	chunk := make([]byte, 32<<10)
	var op wire.Op
	for {
		n, err := parser.Next(pending, &op)
		if err != nil {
			c.mu.Lock()
			c.broken = err
			c.mu.Unlock()
			return
		}
		if n > 0 {
			pending = pending[n:]
			c.act(&op)
			continue
		}
		got, err := c.nc.Read(chunk)
		if err != nil {
			return
		}
		pending = append(pending, chunk[:got]...)
	}
}

func (c *peerConn) act(op *wire.Op) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch op.Kind {
	case wire.None:
	case wire.Sub:
		if c.peer.deniesSubs.Load() {
			fmt.Fprintf(c.nc, "-ERR 'Permissions Violation for Subscription to %q'\r\n", op.Subject)
			return
		}
		c.ops = append(c.ops, strings.Join(strings.Fields(fmt.Sprintf("SUB %s %s %s", op.Subject, op.Queue, op.SID)), " "))
		c.subs[string(op.Subject)] = string(op.SID)
	case wire.Unsub:
		c.ops = append(c.ops, fmt.Sprintf("UNSUB %s %d", op.SID, op.Max))
		c.peer.mu.Lock()
		c.mute = c.mute || c.mutesAtUnsub
		c.peer.mu.Unlock()
	case wire.Pub, wire.HPub:
		c.ops = append(c.ops, fmt.Sprintf("PUB %s", op.Subject))
		c.bodies = append(c.bodies, string(op.Payload()))
		c.peer.mu.Lock()
		mum := c.mum
		c.peer.mu.Unlock()
		if sid, ok := c.subs[string(op.Subject)]; ok && !mum {
			c.nc.Write(wire.AppendMsg(nil, op, sid, true))
		}
		if sid, ok := c.subs[string(op.Reply)]; ok && c.peer.answer != "" {
			fmt.Fprintf(c.nc, "MSG %s %s %d\r\n%s\r\n", op.Reply, sid, len(c.peer.answer), c.peer.answer)
		}
	case wire.Ping:
		c.ops = append(c.ops, strings.TrimSpace("PING "+string(op.Arg)))
		c.peer.mu.Lock()
		mute := c.mute
		c.peer.mu.Unlock()
		if !mute {
			c.nc.Write([]byte(wire.PongLine))
		}
	case wire.Connect:
		c.ops = append(c.ops, "CONNECT "+string(op.Arg))
	default:
		c.ops = append(c.ops, op.Kind.String())
	}
}

func (c *peerConn) send(text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nc.Write([]byte(text))
}

// told returns the received operations, with shortened CONNECTs and without PINGs.
func (c *peerConn) told() []string {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	var ops []string
	for _, op := range c.ops {
		if !strings.HasPrefix(op, "PING") {
			verb, _, _ := strings.Cut(op, " {")
			ops = append(ops, verb)
		}
	}
	return ops
}

// payloads returns the published payloads, and the error that ended the stream.
func (c *peerConn) payloads() ([]string, error) {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]string(nil), c.bodies...), c.broken
}

// rig is a client with a peer, on a network in memory, in a bubble.
type rig struct {
	t      *testing.T
	net    *memnet.Network
	peer   *peer
	client *Client

	mu     sync.Mutex
	events []connection.Event
}

// bubble runs a test in virtual time with a client connected to a peer.
func bubble(t *testing.T, cfg Config, test func(r *rig)) {
	t.Helper()
	bubbleOf(t, cfg, func(*peer) {}, test)
}

// bubbleOf is like bubble, but calls prepare with the peer before the client connects.
func bubbleOf(t *testing.T, cfg Config, prepare func(p *peer), test func(r *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		prepare(r.peer)
		r.peer.start()
		r.connect(cfg)
		test(r)
		r.end()
	})
}

func newRig(t *testing.T) *rig {
	n := memnet.New()
	return &rig{t: t, net: n, peer: newPeer(t, n)}
}

func (r *rig) config(cfg Config) Config {
	cfg.Dial, cfg.Spread = r.net.DialContext, 1
	cfg.OnEvent = func(e connection.Event) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.events = append(r.events, e)
	}
	return cfg
}

func (r *rig) connect(cfg Config) {
	r.t.Helper()
	cl, err := Connect(r.t.Context(), address, r.config(cfg))
	if err != nil {
		r.t.Fatal(err)
	}
	r.client = cl
}

// end closes everything, and checks that the last event is EventClosed.
func (r *rig) end() {
	r.t.Helper()
	if err := r.client.Close(); err != nil {
		if _, ok := errors.AsType[*connection.UnsentError](err); !ok {
			r.t.Errorf("Close: %v", err)
		}
	}
	r.peer.stop()
	all := r.all()
	if last := all[len(all)-1]; last.Kind != connection.EventClosed {
		r.t.Errorf("last event %v, want closed", last)
	}
	for i, e := range all[1:] {
		if e.At.Before(all[i].At) {
			r.t.Errorf("event %v happened before %v, but was emitted after it", e, all[i])
		}
	}
}

func (r *rig) all() []connection.Event {
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]connection.Event(nil), r.events...)
}

// kinds returns the kinds of all events except Retrying.
func (r *rig) kinds() string {
	var kinds []string
	for _, e := range r.all() {
		if e.Kind != connection.EventRetrying {
			kinds = append(kinds, e.Kind.String())
		}
	}
	return strings.Join(kinds, ", ")
}

// last returns the last event of a kind.
func (r *rig) last(kind connection.EventKind) connection.Event {
	r.t.Helper()
	all := r.all()
	for _, a := range slices.Backward(all) {
		if a.Kind == kind {
			return a
		}
	}
	r.t.Fatalf("no event %v among: %s", kind, r.kinds())
	return connection.Event{}
}

// wantKinds checks the kinds of all events except Retrying.
func (r *rig) wantKinds(why, want string) {
	r.t.Helper()
	if got := r.kinds(); got != want {
		r.t.Errorf("%s: events %s; want %s", why, got, want)
	}
}

func (r *rig) publish(payloads ...string) {
	r.t.Helper()
	for _, p := range payloads {
		if err := r.client.Publish(r.t.Context(), "s", "", nil, []byte(p)); err != nil {
			r.t.Fatal(err)
		}
	}
}

func (r *rig) flush() {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	if err := r.client.Barrier(ctx); err != nil {
		r.t.Fatal(err)
	}
}
