//go:build slow

// Package nofalsealarm_test tests that a slow server, link or client is not mistaken for a dead one.
package nofalsealarm_test

import (
	"testing"

	"vigil/internal/lab/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }
