//go:build slow

// Package detection_test tests that clients detect a dead server, and report the cause.
package detection_test

import (
	"testing"

	"vigil/integration/internal/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }
