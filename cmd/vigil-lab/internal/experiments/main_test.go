//go:build slow

package experiments

import (
	"os"
	"testing"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// The test binary is also started as servers and clients. The tests run isolated, if the kernel allows it.
func TestMain(m *testing.M) {
	testenv.Play(lab.Commands())
	os.Exit(fault.RunIsolated(func() int { return testenv.Run(m) }))
}
