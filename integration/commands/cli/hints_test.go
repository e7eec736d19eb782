//go:build slow

package cli_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestHints(t *testing.T) {
	withOrders(t, func(t *testing.T, url string, _ jetstream.JetStream) {
		for _, tc := range []struct{ args, hint string }{
			{"pub orders.1 x -J --every=1ms", "add --count"},
			{"pub orders.1 x -J --every=1ms --count=1", ""},
			{"pub orders.2 x -J", ""},
			{"pub orders.1 - --every=1ms", ""},
			{"sub jobs.# --wait=50ms --json", "matches only itself"},
			{"pub jobs* x", `"jobs*" is not a wildcard`},
			{"stream add A --subjects=a* --max-age=7s", `"a*" matches only itself`},
			{"stream add B --subjects=b.* --max-age=7 --json", "means 7 seconds"},
			{"stream add C --subjects=c.> --max-age=0", ""},
		} {
			stdout, stderr := run(t, 0, append(strings.Fields(tc.args), url)...)
			hints := strings.Count(stderr, "hint:")
			if !strings.Contains(stderr, tc.hint) || hints != min(len(tc.hint), 1) {
				t.Errorf("%s: printed %q, want the hint %q", tc.args, stderr, tc.hint)
			}
			for line := range strings.Lines(stdout + stderr) {
				if strings.HasSuffix(tc.args, "--json") && !json.Valid([]byte(line)) {
					t.Errorf("%s: %q is not JSON", tc.args, line)
				}
			}
		}
	})
}
