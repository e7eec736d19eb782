package conformance

import (
	"strings"
	"testing"

	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// A peer would close the connection after such a line, and again after each reconnect.
func TestLongLinesDoNotReachALeafNode(t *testing.T) {
	hub, log := startLeaf(t, hubConfig(t, "max_control_line: 200000", ""))
	leaf, _ := dialLeafPort(t, hub.LeafAddr().String(), `"name":"edge"`)
	leaf.write("LS+ out.>\r\nPING\r\n")
	leaf.linesUntil(t, "PONG\n")
	nc, long := dialURL(t, hub.URL()), strings.Repeat("x", wire.DefaultMaxBrokerLine)

	testenv.Must(t, leafPair{t: t}.subscribe(nc, "in."+long, "").Unsubscribe())
	leafPair{t: t}.subscribe(nc, "in", long)
	leafPair{t: t}.subscribe(nc, "in.short", "")
	testenv.Must(t, nc.Publish("out."+long, nil))
	testenv.Must(t, nc.Publish("out.short", nil))
	if lines := leaf.linesUntil(t, "LMSG out.short"); strings.Contains(lines, long) || !strings.Contains(lines, "LS+ in.short") {
		t.Errorf("the leaf node got %d bytes: %.300s", len(lines), lines)
	}
	for _, warning := range []string{"a subscription is too long", "the subjects of a message are too long"} {
		if !strings.Contains(log.String(), warning) {
			t.Errorf("%q is missing in the log:\n%s", warning, log)
		}
	}
}
