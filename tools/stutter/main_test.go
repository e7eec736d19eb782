//go:build unix

package main

import (
	"os/exec"
	"testing"
	"time"
)

func TestProgramIsContinuedAndItsFailureReported(t *testing.T) {
	cmd := exec.Command("sh", "-c", "kill -STOP $$; exit 3")
	err := rhythm{stops: 1000, length: time.Millisecond, step: time.Millisecond}.run(cmd)
	if err == nil || cmd.ProcessState.ExitCode() != 3 {
		t.Errorf("got %v, want the exit status 3", err)
	}
}
