//go:build !linux || !slow

package silence_test

import (
	"os"
	"testing"

	"vigil/internal/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }
