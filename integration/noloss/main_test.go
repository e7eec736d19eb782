//go:build slow

// Package noloss_test tests that no message is lost with a stream, or with two servers.
package noloss_test

import (
	"os"
	"testing"

	"vigil/integration/internal/rig"
)

func TestMain(m *testing.M) {
	if args := os.Getenv(billEnv); args != "" {
		os.Exit(bill(args))
	}
	rig.Main(m)
}
