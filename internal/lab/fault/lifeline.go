package fault

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
)

// lifelineEnv is an environment variable. It is set for children whose standard input is a pipe from
// their parent, the lifeline.
const lifelineEnv = "VIGIL_LIFELINE"

// orphanStatus is the exit status of a child that lost its parent.
const orphanStatus = 3

// terminatedStatus is the exit status that a shell shows after SIGTERM.
const terminatedStatus = 143

// ExitWithParent makes this process exit when its parent ends, even if the parent was killed. It works
// if the parent has started this process with StartProcess. Call it first in main.
//
// StartProcess connects the child's standard input to a pipe. When the parent
// ends, the pipe closes, and the child exits with status 3. On Linux the kernel also kills the child,
// even if it is frozen. Windows has no SIGTERM, so Process.Terminate sends a byte through the pipe there.
//
// If this process was not started by StartProcess, ExitWithParent does nothing. So a broker that was
// started by hand with closed input keeps running.
func ExitWithParent() {
	if os.Getenv(lifelineEnv) == "" {
		return
	}
	os.Unsetenv(lifelineEnv) // children of this process must not inherit it
	go watchLifeline()       // runs as long as the process
}

func watchLifeline() {
	for {
		_, err := os.Stdin.Read(make([]byte, 1))
		if errors.Is(err, os.ErrClosed) {
			return
		}
		if err != nil {
			os.Exit(orphanStatus)
		}
		cancel := onTerminate.Load()
		if cancel == nil {
			os.Exit(terminatedStatus)
		}
		(*cancel)()
	}
}

// onTerminate cancels the context of UntilTerminated. It is nil if this process has none.
var onTerminate atomic.Pointer[context.CancelFunc]

// UntilTerminated returns a context that is done after Process.Terminate, SIGTERM or Ctrl-C. A child that has work to do
// at its end calls it once, after ExitWithParent and before it prints its URL.
func UntilTerminated() (context.Context, context.CancelFunc) {
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	onTerminate.Store(&cancel)
	return ctx, cancel
}
