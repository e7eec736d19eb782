package broker

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/throttle"
)

// This file decides whether a client uses TLS, and runs the handshake. polledtls_linux.go has
// the part for clients that the poller runs.

// securable is a connection that may change to TLS. That is decided before the client's first
// operation is read.
type securable interface {
	// handshake changes the connection to TLS. Until it returns, nothing else may write.
	handshake(cfg *tls.Config, until time.Time) error
	// tlsState returns nil if the connection does not use TLS.
	tlsState() *tls.ConnectionState
}

// wastedHandshake reports whether the CPU time for a handshake that ended with err counts as
// wasted. After wasted time, Slots delays the next handshakes. If the client disconnected,
// the time does not count: the client may have had to wait too long.
func wastedHandshake(err error) bool { return err != nil && !isDisconnect(err) }

// isDisconnect reports whether err means that the connection was closed.
func isDisconnect(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed)
}

// defaultTLSTimeout is the default of TLS.Timeout.
const defaultTLSTimeout = 2 * time.Second

// tlsHandshake is the first byte that a TLS client sends. No NATS operation begins with
// it.
const tlsHandshake = 0x16

var (
	errNotPinned     = errors.New("the client's certificate is not in TLS.PinnedCerts")
	errHandshakeRate = errors.New("more TLS handshakes per second than TLS.MaxRate")
	errNoTLS         = errors.New("the client did not begin with a TLS handshake")
	errTLSDisabled   = errors.New("TLS was disabled by a reload")
)

// connForTLS returns the client's connection if it may change to TLS, and otherwise nil.
func (c *client) connForTLS() securable {
	if t, ok := c.conn.(*plainTransport); ok {
		if s, ok := t.Conn.(*securableConn); ok {
			return s
		}
		return nil
	}
	return c.socketTLS()
}

// mayUseTLS reports whether a client may or must use TLS.
func (c *client) mayUseTLS(s *settings) bool { return s.TLS != nil && c.connType == TypeStandard }

// tlsNegotiation decides whether a client uses TLS. That depends on the client's first byte.
// Usually the client gets INFO, and then begins the handshake. With TLS.HandshakeFirst, the
// client begins without waiting for INFO. If it sends nothing for TLS.InfoAfter, it gets INFO
// before the handshake nevertheless.
type tlsNegotiation struct {
	tls      *TLS // the settings
	infoSent bool
	infoAt   time.Time // when to send INFO if no handshake has begun; zero for never
	deadline time.Time // for the handshake
}

// negotiationStep is what the caller of tlsNegotiation.step must do next.
type negotiationStep int

const (
	stepWait      negotiationStep = iota // wait for the first byte, but not longer than until next()
	stepSendInfo                         // send INFO, and call step again
	stepHandshake                        // the client has begun a TLS handshake
	stepPlain                            // continue without TLS
	stepRefuse                           // the client's first byte does not begin a handshake
	stepTimeout                          // the client has sent nothing until the deadline
)

// noByte, in place of the client's first byte, means that it has sent nothing yet.
const noByte = -1

func newTLSNegotiation(t *TLS, now time.Time) *tlsNegotiation {
	n := &tlsNegotiation{tls: t, deadline: now.Add(t.Timeout)}
	switch {
	case !t.HandshakeFirst:
		n.infoAt = now
	case t.InfoAfter > 0:
		n.infoAt = now.Add(min(t.InfoAfter, t.Timeout))
	}
	return n
}

// step returns the next step. first is the client's first byte, or noByte.
func (n *tlsNegotiation) step(now time.Time, first int) negotiationStep {
	plainAllowed := n.tls.AllowPlain && n.infoSent
	switch {
	case first == tlsHandshake:
		return stepHandshake
	case first != noByte && plainAllowed:
		return stepPlain
	case first != noByte:
		return stepRefuse
	case !n.infoSent && !n.infoAt.IsZero() && !now.Before(n.infoAt):
		n.infoSent = true
		return stepSendInfo
	case now.Before(n.deadline):
		return stepWait
	case plainAllowed: // a client without TLS need not send anything
		return stepPlain
	}
	return stepTimeout
}

// next returns when to call step again if the client sends nothing.
func (n *tlsNegotiation) next() time.Time {
	if !n.infoSent && !n.infoAt.IsZero() {
		return n.infoAt
	}
	return n.deadline
}

// openTLS negotiates TLS with a client that the poller does not run, and waits for the result.
// It returns false if the client must be closed.
func (c *client) openTLS(conn *securableConn) bool { return c.tlsNegotiated(c.negotiateTLS(conn)) }

func (c *client) negotiateTLS(conn *securableConn) error {
	t := c.broker.cfg().TLS
	if t == nil {
		return errTLSDisabled
	}
	n := newTLSNegotiation(t, time.Now())
	for first := noByte; ; {
		switch n.step(time.Now(), first) {
		case stepSendInfo:
			c.sendInfo()
		case stepWait:
			b, err := conn.peek(n.next())
			if err == nil {
				first = int(b)
			} else if !isTimeout(err) {
				return err
			}
		case stepHandshake:
			if !c.allowHandshake(n) {
				return errHandshakeRate
			}
			if err := c.awaitInfoWritten(n.deadline); err != nil {
				return err
			}
			return c.handshake(conn, n)
		case stepPlain:
			return nil
		case stepRefuse:
			return errNoTLS
		case stepTimeout:
			return os.ErrDeadlineExceeded
		}
	}
}

// awaitInfoWritten waits until a queued INFO is written. Another goroutine writes it, and would encrypt
// it after the handshake. Then a client that begins with TLS could connect without HandshakeFirst.
func (c *client) awaitInfoWritten(deadline time.Time) error {
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-c.Out.WrittenOrClosed():
		return nil
	case <-timer.C:
		return os.ErrDeadlineExceeded
	}
}

// allowHandshake counts a new handshake, and reports whether TLS.MaxRate allows it.
func (c *client) allowHandshake(n *tlsNegotiation) bool {
	return c.broker.handshakes.Allow(n.tls.MaxRate, time.Now())
}

// handshake runs the TLS handshake, and checks the client's certificate. Then it sends INFO,
// unless the client got INFO before the handshake.
func (c *client) handshake(conn securable, n *tlsNegotiation) error {
	if err := conn.handshake(n.tls.Config, n.deadline); err != nil {
		return err
	}
	if !n.tls.allowsCert(conn.tlsState()) {
		return errNotPinned
	}
	if !n.infoSent {
		c.tlsFirst.Store(true)
		c.sendInfo()
	}
	return nil
}

// tlsNegotiated is called with the result of the negotiation. It returns false if the
// client must be closed because of err.
func (c *client) tlsNegotiated(err error) bool {
	if err == nil {
		c.Watch.Heard()
		c.startChecks()
		return true
	}
	c.setReason(closing.TlsFailed)
	c.logTLSFailure(err)
	return false
}

// logTLSFailure logs a warning, unless there were too many in this second. If the client has only
// disconnected, as the health check of a load balancer does, the record has the level Info.
func (c *client) logTLSFailure(err error) {
	b, level := c.broker, slog.LevelInfo
	if !isDisconnect(err) && b.failedHandshakes.Allow(maxRefusedLogs, time.Now()) {
		level = slog.LevelWarn
	}
	if b.log.Enabled(context.Background(), level) {
		b.log.Log(context.Background(), level, "TLS handshake failed", "client", c.ID, "remote", c.remote, "error", err)
	}
}

// verifiesClients reports whether clients need a certificate.
func (t *TLS) verifiesClients() bool { return t.Config.ClientAuth == tls.RequireAndVerifyClientCert }

// allowsCert reports whether PinnedCerts allows the client's certificate. Without PinnedCerts, it
// allows any.
func (t *TLS) allowsCert(state *tls.ConnectionState) bool {
	if len(t.PinnedCerts) == 0 {
		return true
	}
	if state == nil || len(state.PeerCertificates) == 0 {
		return false
	}
	sum := sha256.Sum256(state.PeerCertificates[0].RawSubjectPublicKeyInfo)
	id := hex.EncodeToString(sum[:])
	return slices.ContainsFunc(t.PinnedCerts, func(pinned string) bool { return strings.EqualFold(pinned, id) })
}

// securableConn is a net.Conn that may change to TLS. It is for clients that the poller does
// not run.
type securableConn struct {
	net.Conn
	slots *throttle.Slots           // for handshakes
	tls   atomic.Pointer[tlsStream] // nil if the client does not use TLS

	// Used only by the read loop.
	peeked []byte         // the first byte, if peek has read it
	slot   *throttle.Slot // nil if no handshake is in progress
}

// tlsStream is a TLS connection. plain reads and writes its decrypted data. It is the Conn
// itself, unless there is a tlsObserver.
type tlsStream struct {
	*tls.Conn
	plain net.Conn
}

// A tlsObserver is a connection that can observe its own decrypted data, as the connections of
// package brokertest do. After the handshake, the broker passes the decrypted connection to
// Within, and uses the result in its place.
type tlsObserver interface{ Within(plain net.Conn) net.Conn }

// peek waits for the first byte until the deadline. The next Read returns that byte, too.
func (s *securableConn) peek(until time.Time) (byte, error) {
	defer s.SetReadDeadline(time.Time{})
	if err := s.SetReadDeadline(until); err != nil {
		return 0, err
	}
	first := make([]byte, 1)
	if _, err := s.Conn.Read(first); err != nil {
		return 0, err
	}
	s.peeked = first
	return first[0], nil
}

func (s *securableConn) handshake(cfg *tls.Config, until time.Time) error {
	conn := tls.Server(belowTLS{s}, cfg)
	defer s.SetDeadline(time.Time{})
	if err := s.SetDeadline(until); err != nil {
		return err
	}
	slot, err := s.slots.Await(false, until)
	if err != nil {
		return err
	}
	s.slot = slot
	err = conn.Handshake()
	s.slot = nil
	slot.End(wastedHandshake(err))
	if err == nil {
		stream := &tlsStream{conn, conn}
		if c, ok := s.Conn.(tlsObserver); ok {
			stream.plain = c.Within(conn)
		}
		s.tls.Store(stream)
	}
	return err
}

func (s *securableConn) tlsState() *tls.ConnectionState {
	conn := s.tls.Load()
	if conn == nil {
		return nil
	}
	state := conn.ConnectionState()
	return &state
}

// Read reads the client's data, decrypted.
func (s *securableConn) Read(p []byte) (int, error) {
	if conn := s.tls.Load(); conn != nil {
		return conn.plain.Read(p)
	}
	return s.readClear(p)
}

// readClear reads without decrypting, beginning with the byte that peek has read.
func (s *securableConn) readClear(p []byte) (int, error) {
	if n := copy(p, s.peeked); n > 0 {
		s.peeked = s.peeked[n:]
		return n, nil
	}
	return s.Conn.Read(p)
}

// Write sends p to the client, encrypted if it uses TLS.
func (s *securableConn) Write(p []byte) (int, error) {
	if conn := s.tls.Load(); conn != nil {
		return conn.plain.Write(p)
	}
	return s.Conn.Write(p)
}

// CloseWrite ends the output.
func (s *securableConn) CloseWrite() error {
	if conn := s.tls.Load(); conn != nil {
		if err := conn.CloseWrite(); err != nil {
			return err
		}
	}
	if half, ok := s.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return s.Close()
}

// belowTLS is the connection that package tls uses: it reads and writes encrypted data.
type belowTLS struct{ *securableConn }

// Read reads encrypted data. While a handshake waits for the client, other clients can use its
// slot.
func (b belowTLS) Read(p []byte) (int, error) {
	if b.slot == nil {
		return b.readClear(p)
	}
	b.slot.Pause()
	n, err := b.readClear(p)
	if timeout := b.slot.Resume(); err == nil {
		err = timeout
	}
	return n, err
}

// Write sends encrypted data.
func (b belowTLS) Write(p []byte) (int, error) { return b.Conn.Write(p) }

// validate returns the first error in t.
func (t *TLS) validate() error {
	switch {
	case t == nil:
		return nil
	case t.Config == nil || len(t.Config.Certificates) == 0 && t.Config.GetCertificate == nil && t.Config.GetConfigForClient == nil:
		return errors.New("broker: TLS: Config needs a certificate for the broker")
	case t.Timeout < 0 || t.InfoAfter < 0 || t.MaxRate < 0:
		return errors.New("broker: TLS: Timeout, InfoAfter and MaxRate must not be negative")
	case t.InfoAfter > 0 && !t.HandshakeFirst:
		return errors.New("broker: TLS: InfoAfter needs HandshakeFirst")
	case t.MapUsers && t.Config.ClientAuth != tls.RequireAndVerifyClientCert:
		return errors.New("broker: TLS: MapUsers needs ClientAuth to be tls.RequireAndVerifyClientCert")
	}
	for _, pinned := range t.PinnedCerts {
		if sum, err := hex.DecodeString(pinned); err != nil || len(sum) != sha256.Size {
			return fmt.Errorf("broker: TLS: PinnedCerts: %q is not a SHA-256 hash in hex", pinned)
		}
	}
	return nil
}
