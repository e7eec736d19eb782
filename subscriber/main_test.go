package subscriber_test

import (
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"

	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	testenv.SideBySide(32)
	debug.SetGCPercent(400) // with many servers in the process, the default spends a third of the CPU time on garbage
	goleak.VerifyTestMain(m)
}
