package natstest

import (
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// maxStarts limits the attempts to start one server.
const maxStarts = 3

// serve starts a nats-server that announces addr as its address. Clients reach it through the proxy at
// this address, which uses InProcessConn.
//
// nats-server must open its ports itself, so another socket can take the one that join has chosen. After
// any error of a listener, serve tries again with new options.
func serve(addr net.Addr, set *settings) (s *server.Server, err error) {
	for range maxStarts {
		s, err = serveOnce(addr, set)
		if !isListenError(err) {
			break
		}
	}
	return s, err
}

func isListenError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "listen"
}

func serveOnce(addr net.Addr, set *settings) (*server.Server, error) {
	o, err := set.options(addr)
	if err != nil {
		return nil, err
	}
	s, err := server.NewServer(o)
	if err != nil {
		return nil, err
	}
	log := new(fatalLog)
	s.SetLogger(log, false, false)
	s.Start()
	if err := awaitReady(s, log); err != nil {
		s.Shutdown()
		s.WaitForShutdown()
		return nil, err
	}
	return s, nil
}

func awaitReady(s *server.Server, log *fatalLog) error {
	deadline := time.Now().Add(readyTimeout)
	for !s.ReadyForConnections(50 * time.Millisecond) {
		if fatal := log.first.Load(); fatal != nil {
			return fatal
		}
		if time.Now().After(deadline) {
			return errors.New("natstest: nats-server is not ready within 10 s; look at Config.Server")
		}
	}
	return nil
}

// fatalLog is a server.Logger that keeps only the first fatal error. nats-server reports the cause
// of a failed start only in its log.
type fatalLog struct{ first atomic.Pointer[fatalError] }

func (l *fatalLog) Fatalf(format string, args ...any) {
	fatal := &fatalError{text: fmt.Sprintf(format, args...)}
	for _, arg := range args {
		if err, ok := arg.(error); ok {
			fatal.cause = err
		}
	}
	l.first.CompareAndSwap(nil, fatal)
}

func (*fatalLog) Errorf(string, ...any)  {}
func (*fatalLog) Warnf(string, ...any)   {}
func (*fatalLog) Noticef(string, ...any) {}
func (*fatalLog) Debugf(string, ...any)  {}
func (*fatalLog) Tracef(string, ...any)  {}

type fatalError struct {
	text  string
	cause error // may be nil
}

func (e *fatalError) Error() string { return "natstest: nats-server did not start: " + e.text }
func (e *fatalError) Unwrap() error { return e.cause }
