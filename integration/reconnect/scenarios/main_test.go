//go:build slow

package scenarios_test

import (
	"fmt"
	"os"
	"testing"

	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	if url := os.Getenv(listenerEnv); url != "" {
		os.Exit(beListener(url))
	}
	os.Exit(run(m))
}

func run(m *testing.M) int {
	testenv.SideBySide(20)
	if err := names.start(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	status := m.Run()
	names.stop()
	if status == 0 {
		if err := testenv.FindLeaks(); err != nil {
			fmt.Fprintln(os.Stderr, "FAIL:", err)
			return 1
		}
	}
	return status
}
