//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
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
		if err := sendSignal("quit=" + target); err != nil {
			t.Fatal(err)
		}
		if err := r.cmd.Wait(); err != nil {
			t.Errorf("exited with %v", err)
		}
	}
	for request, want := range map[string]string{
		"restart":                         "want reload, reopen",
		"reload=x":                        "want the process ID",
		"reload=" + os.DevNull:            "want the process ID",
		"reload=" + strconv.Itoa(1<<22+1): "no such process",
	} {
		if err := sendSignal(request); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", request, err, want)
		}
	}
}
