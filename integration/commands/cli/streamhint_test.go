//go:build slow

package cli_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv/natsserver"
)

// The list of the streams exceeds max_payload. vigil pub also makes the requests of Publisher.Store.
func TestStreamHintCrossesNoLeafConnection(t *testing.T) {
	t.Parallel()
	hub, leaf := natsserver.StartHubAndLeaf(t, 8<<10)
	js := streamsOf(t, hub.ClientURL())
	t.Cleanup(js.Conn().Close)
	for i := range 30 {
		createStream(t, js, jetstream.StreamConfig{Name: fmt.Sprint("S", i), Storage: jetstream.MemoryStorage})
	}
	for url, wantsHint := range map[string]bool{hub.ClientURL(): true, leaf.ClientURL(): false} {
		for _, domain := range []string{"", "hub"} {
			for _, command := range []string{"pub -J typo x", "sub typo --all"} {
				_, got := run(t, 1, append(strings.Fields(command), contextFlag(t, url, "jetstream_domain", domain))...)
				if !strings.Contains(got, "no stream") || strings.Contains(got, "streams hold") != wantsHint {
					t.Errorf("%s in the domain %q: printed %q; want a hint: %v", command, domain, got, wantsHint)
				}
			}
		}
	}
}
