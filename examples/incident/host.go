package main

import (
	"context"
	"net"
	"sync"
	"time"

	"vigil/broker"
)

// host runs a broker that cannot close its sockets. So its clients get no FIN when it ends, as after a power loss. The
// kernel still acknowledges their data, so they report a server that hangs. In a test, use package brokertest instead.
type host struct {
	net.Listener
	broker *broker.Broker

	mu      sync.Mutex
	sockets []net.Conn
}

func boot(address string) (*host, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	h := &host{Listener: listener}
	h.broker, err = broker.Start(broker.Config{Listener: h})
	return h, err
}

func (h *host) Accept() (net.Conn, error) {
	socket, err := h.Listener.Accept()
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sockets = append(h.sockets, socket)
	return withoutFIN{socket}, nil
}

// crash ends the broker at once.
func (h *host) crash() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = h.broker.Shutdown(ctx) // returns the error of ctx
}

// remove ends the broker, and closes its sockets.
func (h *host) remove() {
	h.crash()
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, socket := range h.sockets {
		socket.Close()
	}
}

// withoutFIN is a socket whose Close only makes Read and Write fail.
type withoutFIN struct{ net.Conn }

func (c withoutFIN) Close() error { return c.SetDeadline(time.Now()) }
