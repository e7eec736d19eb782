package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"vigil/internal/testenv"
)

// fail runs vigil, and returns its exit status and its output.
func (s shell) fail(line string) (status int, output string) {
	cmd := exec.CommandContext(s.t.Context(), testenv.MustGet[string](s.t)(os.Executable()), strings.Fields(line)...)
	cmd.Dir = s.home
	cmd.Env = []string{programEnv + "=1", "XDG_CONFIG_HOME=" + s.home, "GORACE=atexit_sleep_ms=0"}
	out, _ := cmd.CombinedOutput() // the status shows the error
	return cmd.ProcessState.ExitCode(), string(out)
}

func TestHintsForFirstMistakes(t *testing.T) {
	const quotes = `if you typed "orders.>", put quotes around it`
	for _, c := range []struct {
		line   string
		status int
		want   string
	}{
		{"sub orders. billing", 2, quotes},
		{"reply orders. hello", 2, quotes},
		{"pub orders. hello", 2, quotes},
		{"doctor orders.", 3, quotes},
		{"stream add ORDERS --subjects orders.", 2, quotes},
		{"sub a..b", 2, "at byte 2 (see"},
		{"pub a b --js", 2, "did you mean --jetstream?"},
		{"sub a --js", 2, "did you mean --js-domain?"},
		{"server", 2, "did you mean 'vigil broker'?"},
		{"-js", 2, "did you mean 'vigil broker'?"},
		{"-c nats.conf", 2, "did you mean 'vigil broker'?"},
		{"consumer ls", 2, "use the nats tool"},
		{"stream purge ORDERS", 2, "use the nats tool"},
		{"broker -a 127.0.0.1:4301", 1, `give only the host "127.0.0.1", and set the port 4301 separately`},
	} {
		status, output := newShell(t).fail(c.line)
		if status != c.status || !strings.Contains(output, c.want) {
			t.Errorf("vigil %s: status %d, %q; want %d, %q", c.line, status, output, c.status, c.want)
		}
	}
}
