//go:build slow

package loadtest

import (
	"os"
	"runtime/debug"
	"testing"

	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	if config, ok := os.LookupEnv(childVariable); ok {
		serveAsChild(config)
		return
	}
	if config, ok := os.LookupEnv(attackVariable); ok {
		attackAsChild(config)
		return
	}
	debug.SetGCPercent(400) // the heap is small, so collections would take much of the CPU time
	testenv.SideBySide(8)
	os.Exit(testenv.Run(m))
}
