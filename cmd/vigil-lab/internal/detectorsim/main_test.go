//go:build slow

package detectorsim

import (
	"os"
	"testing"

	"vigil/internal/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }
