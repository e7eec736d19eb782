//go:build slow

package lab

import (
	"context"
	"net"
	"strings"
	"testing"

	"vigil/broker"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// A receiver counts each number of each client once, even if it arrives on two connections. If the receiver loses its
// broker, the result is unknown.
func TestReceiver(t *testing.T) {
	b := startBroker(t, broker.RandomPort)
	addr := b.Addr().String()
	e := &Receiver{Addr: addr}
	defer e.Close()
	say := func(name string, numbers ...int) {
		t.Helper()
		var text strings.Builder
		for _, n := range numbers {
			text.Write(wire.AppendPub(nil, publishPrefix+name, "", AppendNumber(nil, n, 100)))
		}
		s, err := dialBare(t.Context(), new(net.Dialer), "", addr, text.String())
		if err != nil {
			t.Fatal(err)
		}
		_ = s.Conn.Close()
	}
	missing := func(name string, n, want int) {
		t.Helper()
		testenv.Eventually(t, "the receiver has them", func() bool { got, err := e.Missing(name, n); return err == nil && got == want })
	}
	if err := e.Connect(t.Context()); err != nil {
		t.Fatal(err)
	}
	say("a", 0, 1, 3, 3)
	say("b", 2)
	missing("a", 5, 2)
	missing("b", 3, 2)
	missing("c", 7, 7)
	e.Disconnect()
	say("a", 2)
	if err := e.Connect(t.Context()); err != nil {
		t.Fatal(err)
	}
	say("a", 4)
	missing("a", 5, 1)
	if err := b.Shutdown(context.Background()); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the receiver reports that the result is unknown", func() bool { _, err := e.Missing("a", 5); return err != nil })
}
