//go:build slow

package app

import (
	"os"
	"testing"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// The test binary is also started as the servers. The tests run isolated, if the kernel allows it.
func TestMain(m *testing.M) {
	testenv.Play(lab.Commands())
	os.Exit(fault.RunIsolated(func() int { return testenv.Run(m) }))
}
