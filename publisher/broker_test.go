package publisher_test

import (
	"net"
	"sync"

	"vigil/internal/protocol/wire"
)

// serveAll serves each connection in its own goroutine, until the listener is closed. conns counts these goroutines.
func serveAll(l net.Listener, conns *sync.WaitGroup, serve func(net.Conn)) {
	conns.Go(func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			conns.Go(func() { defer nc.Close(); serve(nc) })
		}
	})
}

// obey logs a client in as a broker does, and calls act with each of its operations until act returns false. It returns
// true in that case, and false if the connection ended first.
func obey(nc net.Conn, act func(op *wire.Op) bool) (ended bool) {
	return obeyAs(nc, wire.InfoLine{ServerID: "N"}, act)
}

// obeyAs is obey for a server with this INFO.
func obeyAs(nc net.Conn, info wire.InfoLine, act func(op *wire.Op) bool) (ended bool) {
	info.Version, info.Proto, info.Headers, info.MaxPayload = "2.15.2", 1, true, 1<<20
	if _, err := nc.Write(wire.AppendInfo(nil, &info)); err != nil {
		return false
	}
	var parser wire.Parser
	var op wire.Op
	var pending []byte
	buf := make([]byte, 32<<10)
	for {
		n, err := parser.Next(pending, &op)
		if err != nil {
			return false
		}
		if n == 0 {
			got, err := nc.Read(buf)
			if err != nil {
				return false
			}
			pending = append(pending, buf[:got]...)
			continue
		}
		pending = pending[n:]
		if !act(&op) {
			return true
		}
	}
}
