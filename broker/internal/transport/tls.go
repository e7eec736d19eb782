package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"vigil/broker/internal/throttle"
	"vigil/internal/base/errno"
)

// wastedHandshake reports whether the CPU time for a handshake that ended with err counts as
// wasted. After wasted time, Slots delays the next handshakes. If the client disconnected,
// the time does not count: the client may have had to wait too long.
func wastedHandshake(err error) bool { return err != nil && !IsDisconnect(err) }

// IsDisconnect reports whether err means that the connection was closed.
func IsDisconnect(err error) bool {
	return errors.Is(err, io.EOF) || errno.IsReset(err) || errors.Is(err, net.ErrClosed)
}

// ErrPortCheck means that a connection has ended before its first byte, as that of a load balancer's check does.
// The broker has refused nothing then. A client that rejects the certificate has sent bytes, even if it sends no alert.
var ErrPortCheck = errors.New("the connection ended before its first byte")

// portCheck returns ErrPortCheck with the error of the first read.
func portCheck(cause error) error { return fmt.Errorf("%w: %w", ErrPortCheck, cause) }

// tlsHandshake is the first byte that a TLS client sends. No NATS operation begins with
// it.
const tlsHandshake = 0x16

var (
	errNotPinned     = errors.New("the client's certificate is not in TLS.PinnedCerts")
	errHandshakeRate = errors.New("more TLS handshakes per second than TLS.MaxRate")
	errNoTLS         = errors.New("the client did not begin with a TLS handshake")
	errTLSDisabled   = errors.New("TLS was disabled by a reload")
)

// TLSPolicy has the TLS settings of a port. broker.TLS describes the fields with the same names.
type TLSPolicy struct {
	Config                     *tls.Config
	Timeout, InfoAfter         time.Duration
	AllowPlain, HandshakeFirst bool
	MaxRate                    int
	// AllowsCert reports whether the client's certificate is acceptable, after the handshake.
	AllowsCert func(*tls.ConnectionState) bool
	// Slots limits the handshakes in progress, and Begun counts new ones for MaxRate. All ports share them.
	Slots *throttle.Slots
	Begun *throttle.Rate
}

// countHandshake counts a new handshake. It returns an error if MaxRate does not allow it.
func (p *TLSPolicy) countHandshake() error {
	allowed := p.Begun.Allow(p.MaxRate, time.Now())
	if !allowed {
		return errHandshakeRate
	}
	return nil
}

// AcceptTLS runs the server's handshake on a connection that must use TLS, and returns the encrypted connection.
func AcceptTLS(conn net.Conn, policy *TLSPolicy) (net.Conn, *tls.ConnectionState, error) {
	s := &securableConn{Conn: conn}
	deadline := time.Now().Add(policy.Timeout)
	// A port check must not count for MaxRate, or take a slot.
	if _, err := s.peek(deadline); err != nil {
		return nil, nil, fmt.Errorf("TLS handshake: %w", err)
	}
	if err := policy.countHandshake(); err != nil {
		return nil, nil, err
	}
	if err := s.handshake(policy, deadline); err != nil {
		return nil, nil, fmt.Errorf("TLS handshake: %w", err)
	}
	state := s.tlsState()
	if !policy.AllowsCert(state) {
		return nil, nil, errNotPinned
	}
	return s, state, nil
}

// tlsNegotiation decides whether a client uses TLS. That depends on the client's first byte.
// Usually the client gets INFO, and then begins the handshake. With TLS.HandshakeFirst, the
// client begins without waiting for INFO. If it sends nothing for TLS.InfoAfter, it gets INFO
// before the handshake nevertheless.
type tlsNegotiation struct {
	policy   *TLSPolicy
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

func newTLSNegotiation(t *TLSPolicy, now time.Time) *tlsNegotiation {
	n := &tlsNegotiation{policy: t, deadline: now.Add(t.Timeout)}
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
	plainAllowed := n.policy.AllowPlain && n.infoSent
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

// handshake runs the TLS handshake, and checks the client's certificate. Then it sends INFO,
// unless the client got INFO before the handshake.
func (n *tlsNegotiation) handshake(conn securable, owner Owner) error {
	if err := conn.handshake(n.policy, n.deadline); err != nil {
		return err
	}
	if !n.policy.AllowsCert(conn.tlsState()) {
		return errNotPinned
	}
	if !n.infoSent {
		owner.SendInfo(true)
	}
	return nil
}
