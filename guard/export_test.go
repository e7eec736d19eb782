package guard

import "testing"

// SimulateUnknownRelease hides the private fields of nats.Subscription during a test, which must not be parallel.
func SimulateUnknownRelease(t *testing.T) {
	if !hasSubFields {
		t.Fatal("this release of nats.go lacks a private field that Subscribe needs")
	}
	hasSubFields = false
	t.Cleanup(func() { hasSubFields = true })
}
