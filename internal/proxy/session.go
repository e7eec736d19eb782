package proxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"vigil/connection"
	"vigil/internal/client/standby"
	"vigil/internal/wire"
)

const (
	// linger is how long the peers may take to read the rest of their data, after one of them has ended the session. It
	// begins again with each write to the server.
	linger = 10 * time.Second
	// loginPingWait is how long the proxy waits for the PING that ends a login. Handwritten clients may send none.
	loginPingWait = time.Second
)

// session is a client with its connection to a server.
type session struct {
	proxy  *Proxy
	client *peer
	server *server // fixed before the relays start

	ctx            context.Context // ends with the call of end
	cancel         context.CancelFunc
	tasks          sync.WaitGroup
	loggedIn       chan struct{}
	hasReconnected bool // set before loggedIn is closed
	markLoggedIn   func()
	lameDuck       chan struct{} // has a token if the server is in lame duck mode

	identity   atomic.Pointer[identity]
	lingers    atomic.Bool
	hasPinged  atomic.Bool  // the client has sent a PING
	subs       atomic.Int64 // counts the client's SUBs
	maxPayload atomic.Int64 // from the server's latest INFO
}

func newSession(p *Proxy, nc net.Conn) *session {
	s := &session{proxy: p, client: newPeer(nc), loggedIn: make(chan struct{}), lameDuck: make(chan struct{}, 1)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.identity.Store(&identity{host: ipOf(nc.RemoteAddr()).String()})
	s.markLoggedIn = sync.OnceFunc(func() {
		s.hasReconnected = p.status.login(s, *s.identity.Load())
		close(s.loggedIn)
	})
	return s
}

// run returns when both connections are closed.
func (s *session) run() {
	defer s.client.Close()
	defer context.AfterFunc(s.proxy.aborted, func() { s.client.Close() })()
	defer s.cancel()

	// Only a read shows whether the client has given up during the search.
	search, endSearch := context.WithTimeout(s.proxy.stopping, standby.MaxSearch)
	defer endSearch()
	input, firstRead := newRelay(s.client, wire.FromClient), make(chan error, 1)
	s.tasks.Go(func() {
		err := input.fill()
		if err == nil {
			err = checkFirstBytes(input.buf)
		}
		firstRead <- err
		if err != nil {
			endSearch()
		}
	})
	if s.server = s.proxy.dialer.find(search); s.server == nil {
		_ = s.client.SetReadDeadline(time.Unix(1, 0)) // ends the first read
		err := <-firstRead
		if errors.Is(search.Err(), context.DeadlineExceeded) {
			err = refusal("vigil proxy finds no NATS server that answers; its log has the causes")
		}
		_ = s.client.SetDeadline(time.Now().Add(time.Second))
		if s.refuse(err) {
			s.discardInput()
		}
		return
	}
	defer s.server.Close()
	defer context.AfterFunc(s.proxy.aborted, func() { s.server.Close() })()

	s.maxPayload.Store(s.server.info.MaxPayload)
	s.proxy.status.begin(s)
	s.tasks.Go(s.watch)
	s.tasks.Go(s.awaitStop)
	s.tasks.Go(func() {
		s.end(s.relayServer())
		s.client.closeWrite()
	})
	err := <-firstRead
	if err == nil {
		err = s.relayClient(input)
	}
	s.end(nil)
	isRefused := s.refuse(err) // first, because the end of the server's connection closes the client's
	s.tasks.Go(s.server.closeWrite)
	if isRefused {
		s.discardInput()
	}
	s.tasks.Wait()
}

// end is called when a peer has ended the session. loss is nil if that was the client. Only the first call counts.
func (s *session) end(loss *connection.Loss) {
	wasLoggingIn := s.proxy.status.end(s, loss)
	if wasLoggingIn && (loss != nil || s.hasPinged.Load()) {
		// The server sends INFO, but it may have reached max_connections, or hang. The client must get another one next.
		s.proxy.dialer.servers.markFailed(s.server.address)
	}
	s.cancel()
	s.startLinger()
}

// startLinger limits the rest of the session. Only the first call counts.
func (s *session) startLinger() {
	if !s.lingers.Swap(true) {
		s.setDeadlines()
	}
}

func (s *session) setDeadlines() {
	deadline := time.Now().Add(linger)
	_ = s.client.SetDeadline(deadline) // fails only if the connection is closed
	_ = s.server.SetDeadline(deadline)
}

// refuse sends an error to the client and to the log, if err is a reason to refuse the client's input.
func (s *session) refuse(err error) (isRefused bool) {
	reason, ok := refusalOf(err)
	if ok {
		s.proxy.status.note(s.identity.Load().String(), "refused: "+reason.Error())
		_ = s.client.send(batch{data: reason.reply()}) // the client may be gone
		s.client.closeWrite()
	}
	return ok
}

// discardInput reads until the client closes its connection. Unread input would cause a reset, which can discard the error.
func (s *session) discardInput() { _, _ = io.Copy(io.Discard, s.client.stream) }

// relayClient passes the client's operations to the server, and returns the error that has ended them.
func (s *session) relayClient(r *relay) error {
	r.to, r.maxPayload = s.server.peer, &s.maxPayload
	r.onSend = func(messages connection.Tally, err error) {
		s.proxy.status.sent.add(messages)
		if err != nil {
			s.startLinger() // relayServer may wait for the client, and cannot see that the server is gone
		} else if s.lingers.Load() {
			s.setDeadlines()
		}
	}
	// A client that is logging in expects only its PONG. So if it has sent a PING, only its own timeout limits the login.
	defer time.AfterFunc(loginPingWait, func() {
		if !s.hasPinged.Load() {
			s.markLoggedIn()
		}
	}).Stop()
	for {
		op, err := r.next()
		if err != nil {
			return err
		}
		switch op.Kind {
		case wire.Connect:
			s.identity.Store(new(identityOf(op.Arg, s.identity.Load().host)))
		case wire.Ping:
			s.hasPinged.Store(true)
		case wire.Sub:
			s.subs.Add(1)
		}
	}
}

// relayServer passes the server's operations to the client, and returns the loss that has ended them.
func (s *session) relayServer() *connection.Loss {
	r := newRelay(s.server.peer, wire.FromBroker)
	r.to, r.buf = s.client, append(r.buf, s.server.early...)
	r.onSend = func(messages connection.Tally, _ error) { s.proxy.status.received.add(messages) }
	var (
		latestInfo = s.server.infoArg
		announced  []string // the proxy's addresses, if the client needs them
		hasPong    bool
		lastErr    string // the text of the latest -ERR
	)
	sendInfo := func() error {
		line, err := infoForClient(latestInfo, announced)
		if err == nil {
			r.send(batch{data: line})
		}
		return err
	}
	err := sendInfo()
	for err == nil {
		var op *wire.Op
		if op, err = r.next(); err != nil {
			break
		}
		switch {
		case op.Kind == wire.Info:
			latestInfo = bytes.Clone(op.Arg)
			r.drop()
			if err = s.handleInfo(latestInfo); err == nil {
				err = sendInfo()
			}
		case op.Kind == wire.Err:
			s.proxy.status.serverErrors.Add(1)
			lastErr = string(bytes.Trim(op.Arg, "' "))
		case op.Kind == wire.Pong && !hasPong:
			// The proxy's PINGs and INFO must follow this PONG. A server of a cluster sends an INFO after its first PONG,
			// and nats.py receives nothing more if it reads an INFO before its own PONG.
			hasPong = true
			r.flush()
			if announced = s.proxy.addressesFor(*s.identity.Load(), s.client); announced != nil {
				err = sendInfo()
			}
			s.markLoggedIn()
		}
	}
	if r.lastKind != wire.Err {
		lastErr = ""
	}
	return lossOf(err, lastErr)
}

// handleInfo handles an INFO after the first.
func (s *session) handleInfo(arg []byte) error {
	info, err := wire.ParseInfo(arg)
	if err != nil {
		return errBadInfo
	}
	if info.MaxPayload != 0 {
		s.maxPayload.Store(info.MaxPayload)
	}
	s.proxy.dialer.servers.announce(info.ConnectURLs, s.server.name, nil)
	if info.LameDuck {
		s.proxy.dialer.servers.markFailed(s.server.address)
		select {
		case s.lameDuck <- struct{}{}:
		default:
		}
	}
	return nil
}

// lossOf returns the loss for the error that has ended a server's data. text is the -ERR at the end of that data, if any.
func lossOf(err error, text string) *connection.Loss {
	loss := &connection.Loss{Cause: connection.CauseOfError(err), At: time.Now(), Err: err}
	if _, isParserErr := refusalOf(err); isParserErr || errors.Is(err, errBadInfo) {
		loss.Cause = connection.CauseProtocol
	} else if text != "" && !strings.HasPrefix(text, "Permissions Violation") { // that error does not end a connection
		loss.Cause, loss.Text = connection.CauseServerError, fmt.Sprintf("%.200s", text)
	}
	return loss
}
