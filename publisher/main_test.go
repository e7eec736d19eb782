package publisher_test

import (
	"os"
	"testing"

	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	testenv.SideBySide(8)
	os.Exit(testenv.Run(m))
}
