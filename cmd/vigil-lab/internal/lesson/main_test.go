//go:build slow

package lesson

import (
	"context"
	"os"
	"testing"

	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// The test binary also runs as the companion on other hosts. The tests run in an isolated process
// if the kernel allows that.
func TestMain(m *testing.M) {
	testenv.Play(map[string]func(args []string) error{
		CompanionCommand: func(args []string) error { return Companion(context.Background(), args[0], os.Stdout) },
	})
	os.Exit(fault.RunIsolated(func() int { return testenv.Run(m) }))
}

// needHosts skips a test if there can be no virtual hosts.
func needHosts(t *testing.T) {
	t.Helper()
	testenv.NeedHosts(t, fault.IsolationError())
}
