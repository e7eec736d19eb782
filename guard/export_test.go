package guard

import (
	"errors"
	"testing"

	"vigil/guard/internal/natsprivate"
)

// SimulateUnknownRelease makes the check of nats.go fail during a test, which must not be parallel.
func SimulateUnknownRelease(t *testing.T) {
	if err := checkRelease(); err != nil {
		t.Fatal(err)
	}
	cause := errors.New("the test has changed it")
	checkRelease = func() error { return cause }
	t.Cleanup(func() { checkRelease = natsprivate.CheckWrites })
}
