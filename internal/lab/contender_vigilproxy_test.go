//go:build slow

package lab

import (
	"io"
	"slices"
	"testing"

	"vigil/connection"
	"vigil/internal/proxy"
)

// If the client reconnects although the proxy has reported no loss, the lab counts a loss.
func TestVigilProxyHidesNoReconnect(t *testing.T) {
	var got []EventKind
	v := vigilProxyEvents{Report: func(e Event) { got = append(got, e.Kind) }, notes: io.Discard}
	connected := proxy.Event{Kind: connection.EventConnected}
	for _, e := range []proxy.Event{{Note: "a server answers"}, connected, {Note: "the client has closed its connection"}, connected} {
		v.handle(e)
	}
	if want := []EventKind{EventLost, EventConnected}; !slices.Equal(got, want) {
		t.Errorf("events %v, want %v", got, want)
	}
}
