package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// sameSignalWithin is how long further signals count as copies of the first one. timeout(1) sends its signal twice: to
// the process, and to its group.
const sameSignalWithin = 250 * time.Millisecond

// OutliveLogReader keeps the process running if the reader of its standard output or error has ended. Writes there then
// return an error, and the caller must ignore it. Each command that serves others calls this before its first output.
// A command that only prints must not call it, so that "vigil sub | head" ends.
func OutliveLogReader() {
	// The programs that the command starts would inherit signal.Ignore. The channel needs no reader.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
}

// untilFirstSignal returns a context that SIGINT or SIGTERM cancels. A second signal ends the process.
func untilFirstSignal() (context.Context, context.CancelFunc) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, func() { time.AfterFunc(sameSignalWithin, stop) })
	return ctx, func() {
		if ctx.Err() == nil { // otherwise a copy could still replace the exit status
			stop()
		}
	}
}

// UntilSecondSignal returns a context that a second signal cancels, instead of ending the process. Call it when the first
// signal has arrived.
func UntilSecondSignal() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	_, release := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM) // catches the copies
	// The timer's goroutine ends with ctx. Nothing waits for it.
	time.AfterFunc(sameSignalWithin, func() {
		second, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
		defer stop()
		release()
		<-second.Done()
		cancel()
	})
	return ctx, cancel
}
