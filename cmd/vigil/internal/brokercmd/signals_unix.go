//go:build unix

package brokercmd

import (
	"os"
	"os/signal"
	"syscall"
)

// brokerSignals returns channels for the signals that nats-server uses, too: SIGUSR2 starts lame
// duck mode, SIGHUP reloads the configuration, and SIGUSR1 reopens the log file. stop ends the
// delivery of signals.
func brokerSignals() (lameDuck, reload, reopen <-chan os.Signal, stop func()) {
	d, r, o := make(chan os.Signal, 1), make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(d, syscall.SIGUSR2)
	signal.Notify(r, syscall.SIGHUP)
	signal.Notify(o, syscall.SIGUSR1)
	return d, r, o, func() {
		signal.Stop(d)
		signal.Stop(r)
		signal.Stop(o)
	}
}
