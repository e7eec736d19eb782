package brokertest_test

import (
	"errors"
	"os"
	"testing"

	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	testenv.SideBySide(40)
	// Some tests fail on purpose, and leave files in TMPDIR, or in TMP on Windows.
	dir, err := os.MkdirTemp("", "")
	if err == nil {
		err = errors.Join(os.Setenv("TMPDIR", dir), os.Setenv("TMP", dir))
	}
	if err != nil {
		panic(err)
	}
	status := testenv.Run(m)
	os.RemoveAll(dir)
	os.Exit(status)
}
