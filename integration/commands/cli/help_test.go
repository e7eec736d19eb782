//go:build slow

package cli_test

import (
	"strings"
	"testing"

	"vigil/internal/cli"
)

func TestMistypedCommand(t *testing.T) {
	for line, want := range map[string]string{"docter --json orders": "doctor", "context ad": "add"} {
		p := start(t, nil, "", strings.Fields(line)...)
		<-p.ended
		if p.status != cli.Usage || !strings.Contains(p.stderr.String(), "did you mean "+want+"?") {
			t.Errorf("vigil %s: status %d, %s", line, p.status, p.stderr)
		}
	}
}
