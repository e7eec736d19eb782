//go:build slow

package conformance

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

// Some libraries refuse an INFO with an unknown key.
func TestEachInfoHasOnlyKeysOfNATSServer(t *testing.T) {
	b := start(t, hubConfig(t, "", ""))
	check := func(kind, lines string) {
		t.Helper()
		_, arg, _ := strings.Cut(lines, "INFO ")
		decoder := json.NewDecoder(strings.NewReader(arg))
		decoder.DisallowUnknownFields()
		var info server.Info
		if err := decoder.Decode(&info); err != nil || info.GitCommit != "vigil" {
			t.Errorf("%s: error %v in %s", kind, err, arg)
		}
	}
	c := dialRaw(t, b.Addr().String())
	check("first", c.linesUntil(t, "INFO"))
	c.ready(`{"verbose":false,"protocol":1}`)
	check("after the PONG", c.linesUntil(t, "connect_info"))
	check("leaf port", dialRaw(t, b.LeafAddr().String()).linesUntil(t, "INFO"))
	_, answer := dialLeafPort(t, b.LeafAddr().String(), `"name":"edge"`)
	check("login of a leaf node", answer)
	onLameDuck(t.Context(), b)
	check("lame duck", c.linesUntil(t, `"ldm"`))
}
