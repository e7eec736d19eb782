package movecmd

import (
	"errors"
	"io"
	"strings"
	"testing"

	"vigil/internal/cli"
)

// A wrong command line is refused before the command connects.
func TestWrongCommandLines(t *testing.T) {
	for line, want := range map[string]string{
		"--replicas 1":         "want the names of the streams",
		"ORDERS --replicas 6":  "--replicas 6: want 1 to 5",
		"ORDERS --max-pause 0": "want more than 0",
		"orders.new":           "not a subject",
	} {
		cmd := Move()
		cmd.SetArgs(strings.Fields(line))
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		err := cmd.ExecuteContext(t.Context())
		if _, isUsage := errors.AsType[*cli.UsageError](err); !isUsage || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}
