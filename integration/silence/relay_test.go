package silence_test

import (
	"net"
	"sync"
	"testing"
)

// relay is a TCP proxy until the test ends. It passes on each half of a close, and closes its sockets when both directions
// have ended. So it still acknowledges a client's data after the server has closed the connection.
func relay(t *testing.T, l net.Listener, dial func() (net.Conn, error)) {
	serve(t, l, dial, func(to net.Conn) { _ = to.(interface{ CloseWrite() error }).CloseWrite() })
}

// serve connects each client of l with a connection of dial. passEnd is called when one direction has ended.
func serve(t *testing.T, l net.Listener, dial func() (net.Conn, error), passEnd func(to net.Conn)) {
	var open connections
	var tasks sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		open.closeAll()
		tasks.Wait()
	})
	tasks.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			tasks.Go(func() {
				defer open.add(client).Close()
				server, err := dial()
				if err != nil {
					return
				}
				defer open.add(server).Close()
				var both sync.WaitGroup
				both.Go(func() { pass(client, server); passEnd(server) })
				both.Go(func() { pass(server, client); passEnd(client) })
				both.Wait()
			})
		}
	})
}

// pass reads on while its writes wait, so it can have a backlog.
func pass(from, to net.Conn) {
	backlog := make(chan []byte, 1024)
	// Owned by this call. Ends with from.
	go func() {
		defer close(backlog)
		data := make([]byte, 4096)
		for n, err := from.Read(data); err == nil; n, err = from.Read(data) {
			backlog <- append([]byte(nil), data[:n]...)
		}
	}()
	for data := range backlog {
		_, _ = to.Write(data)
	}
}

type connections struct {
	mu       sync.Mutex
	all      []net.Conn
	isClosed bool
}

func (c *connections) add(nc net.Conn) net.Conn {
	if tcp, ok := nc.(*net.TCPConn); ok {
		_ = tcp.SetKeepAlive(false) // as HAProxy's default
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = append(c.all, nc)
	if c.isClosed {
		nc.Close()
	}
	return nc
}

func (c *connections) closeAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isClosed = true
	for _, nc := range c.all {
		nc.Close()
	}
}
