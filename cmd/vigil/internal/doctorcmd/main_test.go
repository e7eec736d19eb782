package doctorcmd

import (
	"os"
	"testing"
	"time"

	"vigil/cmd/vigil/internal/connect"
	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	testenv.SideBySide(8)
	connect.AttemptTimeout = 10 * time.Second // a login on a busy machine can exceed the default
	os.Exit(m.Run())
}
