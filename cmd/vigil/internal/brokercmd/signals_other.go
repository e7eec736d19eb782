//go:build !unix

package brokercmd

import "os"

// brokerSignals returns nil channels: this system does not have these signals.
func brokerSignals() (lameDuck, reload, reopen <-chan os.Signal, stop func()) {
	return nil, nil, nil, func() {}
}
