package brokertest_test

import (
	"os"
	"testing"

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
	status := testenv.Run(m)
	os.RemoveAll(dir)
	os.Exit(status)
}
