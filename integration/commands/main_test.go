//go:build slow

// Package commands_test tests that the program vigil works as users run it.
package commands_test

import (
	"testing"

	"vigil/internal/lab/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }
