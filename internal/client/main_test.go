package client

import (
	"os"
	"testing"

	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	testenv.SideBySide(16)
	os.Exit(testenv.Run(m))
}
