package publisher_test

import (
	"testing"

	"go.uber.org/goleak"

	"vigil/internal/testsupport/testenv"
)

func TestMain(m *testing.M) {
	testenv.SideBySide(8)
	goleak.VerifyTestMain(m)
}
