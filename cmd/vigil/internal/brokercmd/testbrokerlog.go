package brokercmd

import (
	"context"
	"errors"
	"io"
	"log/slog"
)

// testBrokerLogger returns a logger for the warnings of vigil test-broker. A crash, a kill or a reset causes none: to the
// broker, it looks like a client that disconnects.
func testBrokerLogger(out io.Writer) *slog.Logger {
	return slog.New(withoutOwnFaults{slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelWarn})})
}

// withoutOwnFaults leaves out the errors of connections that the proxy has closed. If that happens during a TLS
// handshake, the broker reports a failed handshake. It also leaves out the output that a kill drops.
type withoutOwnFaults struct{ slog.Handler }

// Handle implements slog.Handler.
func (h withoutOwnFaults) Handle(ctx context.Context, r slog.Record) error {
	for attr := range r.Attrs {
		if showsOwnFault(attr) {
			return nil
		}
	}
	return h.Handler.Handle(ctx, r)
}

func showsOwnFault(attr slog.Attr) bool {
	if err, isError := attr.Value.Any().(error); isError {
		return errors.Is(err, io.ErrClosedPipe) // the proxy reaches the broker through a net.Pipe
	}
	return attr.Key == "dropped_bytes" || attr.Equal(slog.String("about", "connections with dropped output"))
}
