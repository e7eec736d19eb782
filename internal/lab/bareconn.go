package lab

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"

	"vigil/internal/protocol/wire"
)

// bareConn is one connection to a broker, without a client library. It answers PINGs, and does not detect a dead broker.
// One goroutine reads, and others may write.
type bareConn struct {
	Conn   net.Conn
	reader wire.Reader // reads Conn
	lost   error       // the reason why the connection failed; set by brokerConn.drop
}

// maxBareLine limits the length of a protocol line from the broker, in bytes.
const maxBareLine = 32 << 10

// dialBare connects and logs in. It also sends ops, which has operations such as SUB, and waits until they are in effect:
// until the broker has answered a PING that follows them.
func dialBare(ctx context.Context, dialer *net.Dialer, security Security, addr, ops string) (*bareConn, error) {
	tlsConfig, err := security.ClientTLS()
	if err != nil {
		return nil, err
	}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	s := &bareConn{Conn: conn, reader: wire.Reader{From: conn, Parser: wire.Parser{Side: wire.FromBroker, MaxControlLine: maxBareLine}}}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	if err := s.handshake(tlsConfig, ops); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("lab: connect to %s: %w", addr, cmp.Or(ctx.Err(), err))
	}
	return s, nil
}

// handshake sends CONNECT, ops and a PING, and waits for the PONG. tlsConfig is nil for brokers without TLS.
func (s *bareConn) handshake(tlsConfig *tls.Config, ops string) error {
	var op wire.Op
	connect := wire.ConnectLine{Echo: true, Lang: "go", Name: "vigil-lab"}
	if tlsConfig != nil {
		if err := s.Next(&op); err != nil { // the INFO; TLS follows
			return err
		}
		s.Conn = tls.Client(s.Conn, tlsConfig)
		s.reader.From = s.Conn
		connect.User, connect.Pass = loginUser, loginPassword
	}
	hello := wire.AppendConnect(nil, &connect)
	hello = append(hello, ops...)
	hello = append(hello, wire.PingLine...)
	if _, err := s.Conn.Write(hello); err != nil {
		return err
	}
	for op.Kind != wire.Pong {
		if err := s.Next(&op); err != nil {
			return err
		}
	}
	return nil
}

// Next waits for the next operation. It answers PINGs itself. It returns an error if the broker sends -ERR.
func (s *bareConn) Next(op *wire.Op) error {
	for {
		if err := s.reader.Next(op); err != nil {
			return err
		}
		switch op.Kind {
		case wire.Ping:
			if _, err := io.WriteString(s.Conn, wire.PongLine); err != nil {
				return err
			}
		case wire.Err:
			return fmt.Errorf("lab: the broker sent -ERR %s", op.Arg)
		default:
			return nil
		}
	}
}
