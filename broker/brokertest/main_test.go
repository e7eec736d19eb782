package brokertest_test

import (
	"os"
	"testing"

	"go.uber.org/goleak"

	"vigil/internal/testsupport/testenv"
)

func TestMain(m *testing.M) {
	testenv.SideBySide(40)
	// Some tests fail on purpose, and leave files in TMPDIR.
	dir, err := os.MkdirTemp("", "")
	if err == nil {
		err = os.Setenv("TMPDIR", dir)
	}
	if err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m, goleak.Cleanup(func(status int) {
		os.RemoveAll(dir)
		os.Exit(status)
	}))
}
