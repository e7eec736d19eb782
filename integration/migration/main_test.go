//go:build slow

// Package migration_test tests that a broker can join a NATS cluster as a leaf node, and move its streams there.
package migration_test

import (
	"testing"

	"vigil/internal/lab/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }
