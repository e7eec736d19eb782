//go:build slow

// Package detection_test tests that clients detect a dead server, and report the cause.
package detection_test

import (
	"testing"

	"vigil/internal/lab/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }
