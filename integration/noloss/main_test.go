//go:build slow

// Package noloss_test tests that no message is lost with a stream, or with two servers.
package noloss_test

import (
	"os"
	"testing"

	"vigil/internal/lab"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	if args := os.Getenv(billEnv); args != "" {
		os.Exit(bill(args))
	}
	testenv.Play(map[string]func([]string) error{lab.NATSServer: runNATSServer})
	rig.Main(m)
}
