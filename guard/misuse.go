package guard

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
)

var (
	errOtherDialer  = errReplacedBy("nats.SetCustomDialer or nats.InProcessServer")
	errOtherHandler = errReplacedBy("nats.ConnectHandler")
	errNotStarted   = errors.New("guard: nats.go has not started the guard; " +
		"set ConnectedCB before guard.Option, and let ReconnectErrCB return promptly")
)

// errReplacedBy returns the error for a later option that has replaced a callback of the guard.
func errReplacedBy(option string) error {
	return fmt.Errorf("guard: %s after guard.Option replaces a callback of the guard; "+
		"make guard.Option the last option", option)
}

// misuse records mistakes in the program's options, with which the guard cannot work.
type misuse struct {
	preventsStart atomic.Bool
	logOnce       sync.Once
}

// turnOff logs why the guard does not watch the connection, and makes its health checks fail.
func (g *guard) turnOff(reason error) {
	g.misuse.preventsStart.Store(true)
	g.logMisuse(reason)
}

// turnOffOrFail is turnOff during a dial or a login. It returns the error for nats.Connect. With
// nats.RetryOnFailedConnect, nats.go would hide that error and never connect. So the result is nil
// then, and the connection works without a guard.
func (g *guard) turnOffOrFail(reason error) error {
	g.turnOff(reason)
	if g.hooks.options.RetryOnFailedConnect {
		return nil
	}
	return reason
}

// isOff reports whether the connection has no working guard. A late start turns the guard on again.
// Subscribe and Repeat work meanwhile.
func (g *guard) isOff() bool { return g.misuse.preventsStart.Load() && !g.hasConnected() }

// logMisuse logs the first mistake. It also logs one that nats.Connect should return, because the
// guard cannot see a RetryOnFailedConnect in a copy of the options.
func (g *guard) logMisuse(err error) {
	g.misuse.logOnce.Do(func() {
		logger := cmp.Or(g.cfg.Logger, slog.Default())
		// Owned by the guard. Ends when the log's handler returns. That handler may publish, and
		// nats.go may hold its lock now.
		go logger.Error(err.Error())
	})
}
