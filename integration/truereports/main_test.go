//go:build slow

// Package truereports_test tests that clients report each message that they may have lost.
package truereports_test

import (
	"testing"

	"vigil/internal/lab/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }
