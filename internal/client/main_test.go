package client

import (
	"testing"

	"go.uber.org/goleak"

	"vigil/internal/testsupport/testenv"
)

func TestMain(m *testing.M) {
	testenv.SideBySide(16)
	goleak.VerifyTestMain(m)
}
