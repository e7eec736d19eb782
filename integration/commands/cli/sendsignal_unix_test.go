//go:build slow && unix

package cli_test

import (
	"path/filepath"
	"strconv"
	"testing"
)

// --signal stops a broker that is named by its process ID or its pid file.
func TestSendSignal(t *testing.T) {
	t.Parallel()
	for _, byFile := range []bool{false, true} {
		file := filepath.Join(t.TempDir(), "pid")
		r := runBroker(t, "-p", "-1", "--pid", file)
		target := strconv.Itoa(r.cmd.Process.Pid)
		if byFile {
			target = file
		}
		runProgram(t, 0, "broker", "--signal", "quit="+target)
		if err := r.cmd.Wait(); err != nil {
			t.Errorf("exited with %v", err)
		}
	}
}
