//go:build !unix

package brokercmd

import "vigil/internal/cli"

// sendSignal returns an error: this system does not have the broker's signals.
func sendSignal(string) error { return cli.Usagef("--signal is not supported on this system") }
