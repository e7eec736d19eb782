package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"vigil/internal/wire"
)

// hub is one connection of a leaf to its hub. It has a client for its outbox, publisher and statistics.
// That client is not in Broker.clients: it does not log in here, and no limit for clients applies to it
// except MaxPending and WriteDeadline.
type hub struct {
	// Fixed after construction.
	*client
	*hubHandshake
	leaf             *leaf
	settings         *LeafRemote
	routes           *routingTable
	imports, exports hubSubjects

	hubInterest // guarded by routes.mu
	// linking is held by announceLinks, so that old rules cannot replace newer ones. It is taken before routes.mu.
	linking sync.Mutex
	// sinceLastPing counts the bytes of messages to the hub, see pingEveryBytes.
	sinceLastPing atomic.Int64

	// Owned by the read loop.
	hubParser *wire.HubParser
	// ready is set by the first PONG. Each side then has the other's subscriptions.
	ready   bool
	overlap overlapCheck
}

// localSubjects never cross the connection, because each side has its own JetStream.
var localSubjects = []string{"$JS.API.>", "$KV.>", "$OBJ.>"}

// hubPayloadSlack is how much larger than its max_payload a message from the hub may be. The hub adds
// headers to some messages.
const hubPayloadSlack = 64 << 10

func newHub(l *leaf, remote *LeafRemote, s *hubHandshake) *hub {
	b := l.broker
	h := &hub{hubHandshake: s, leaf: l, settings: remote, routes: b.accounts.table(remote.account())}
	h.imports = newHubSubjects(s.info.Import, slices.Concat(remote.DenyImports, localSubjects), linkReplyPrefix+">", "$JS.ACK.>")
	h.exports = newHubSubjects(s.info.Export, slices.Concat(remote.DenyExports, localSubjects), linkReplyPrefix+">")
	if domain := b.info.Domain; domain != "" {
		h.exports.Deny = append(h.exports.Deny, "$JS."+domain+".API.>")
	}
	h.hubParser = wire.NewHubParser(max(min(s.info.MaxPayload, maxMaxPayload), b.cfg().MaxPayload) + hubPayloadSlack)

	c := blankClient(b, b.lastID.Add(1), s.raw.RemoteAddr(), TypeStandard)
	h.client, c.isHub = c, true
	if s.addr.isWebSocket() {
		c.connType = TypeWebSocket
	}
	c.conn = &plainTransport{Conn: hubStream{s.stream, s.raw}, client: c}
	c.identity.Store(&identity{routes: h.routes, permissions: newPermissions(&Permissions{Publish: Subjects(h.imports)})})
	c.prepare()
	c.memory.limiter = nil // the memory budget is only for clients
	c.session = session{headers: true, connected: true, quiet: true}
	c.connectInfo.Store(&connectInfo{name: s.info.Name})
	return h
}

// hubStream closes the socket directly. TLS and WebSocket would first write to it, and that can block.
type hubStream struct {
	net.Conn
	socket *hubSocket
}

func (s hubStream) Close() error      { return s.socket.Close() }
func (s hubStream) CloseWrite() error { return s.socket.tcp.CloseWrite() }

// serve exchanges subscriptions and messages until the connection ends or ctx is done. It returns the cause,
// or nil if ctx is done.
func (h *hub) serve(ctx context.Context) error {
	defer context.AfterFunc(ctx, h.conn.interrupt)()
	h.routes.addHub(h)
	h.announceLinks()
	h.rtt.pingSent()
	h.sendNow(append(getBuffer(minBuffer), wire.PingLine...)) // its PONG makes the connection ready

	var watcher sync.WaitGroup
	ended := make(chan struct{})
	watcher.Go(func() { h.watchUntil(ended) }) // ends, and is waited for, a few lines below
	err := h.readLoop()
	close(ended)
	watcher.Wait()

	cause := err
	if ctx.Err() != nil {
		h.setReason(serverShutdown)
		cause = nil
	} else if h.setReason(readReason(err)); errors.Is(err, net.ErrClosed) { // the watcher or the outbox has closed it
		cause = errors.New(string(h.reason))
	}
	h.routes.removeHub(h)
	h.publish.forget()
	h.publish.flush()
	if h.ready {
		h.reportClosed(cause)
	}
	linger := cause == nil || errors.Is(cause, errLoop) // the hub must get the last messages, or the -ERR
	if !linger {
		h.out.discard()
	}
	h.flushAndClose(linger)
	return cause
}

func (h *hub) logAttrs() []any {
	return []any{"account", h.routes.account, "hub", h.addr.url.Host, "name", fmt.Sprintf("%.*s", maxInfoText, h.info.Name)}
}

func (h *hub) readLoop() error {
	transport := h.conn.(*plainTransport)
	h.in.received(copy(h.in.space(max(len(h.unread), minBuffer)), h.unread))
	for {
		if err := h.parse(); err != nil {
			h.setReason(protocolError)
			return err
		}
		n, err := transport.read(&h.in)
		if err != nil {
			return err
		}
		h.in.received(n)
	}
}

// parse handles the complete operations in the read buffer, a batch, like client.parse.
func (h *hub) parse() error {
	var op wire.Op
	h.publish.stallLeft = maxPublisherStall
	for parsed := 0; ; {
		n, err := h.hubParser.Next(h.in.buf[parsed:], &op)
		if err != nil {
			return err
		}
		if n == 0 {
			h.in.consumed(parsed)
			h.publish.dropStale()
			h.publish.flush()
			return nil
		}
		parsed += n
		if err := h.handleOp(&op); err != nil {
			return err
		}
	}
}

func (h *hub) handleOp(op *wire.Op) error {
	switch op.Kind {
	case wire.Msg, wire.HMsg:
		if !h.handleOverlapAnswer(op) {
			h.publish.publishForHub(op)
		}
	case wire.Sub:
		return h.addInterest(op)
	case wire.Unsub:
		h.removeInterest(op)
	case wire.Ping:
		h.out.sendFirst(append(getBuffer(minBuffer), wire.PongLine...))
	case wire.Pong:
		h.rtt.pongReceived()
		if !h.ready {
			h.becomeReady()
		}
	case wire.Info:
		var info hubInfo
		if err := json.Unmarshal(op.Arg, &info); err != nil {
			return fmt.Errorf("INFO: %w", err)
		}
		h.leaf.learn(info.LeafURLs, h.addr, h.encrypted)
	case wire.Err:
		return hubError(op.Arg)
	}
	return nil
}

func (h *hub) becomeReady() {
	h.ready = true
	h.reportConnected()
	h.announceLinks() // again, because a change of the rules may have missed this connection
	h.checkOverlap()
}
