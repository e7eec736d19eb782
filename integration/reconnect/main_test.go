//go:build slow

// Package reconnect_test tests that all clients reconnect after a fault.
package reconnect_test

import (
	"testing"

	"vigil/internal/lab/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }
