//go:build slow

package lab

import (
	"os"
	"testing"

	"vigil/internal/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }
