package messagecmd

import (
	"bytes"
	"context"
	"io"
	"time"
)

// interruptGrace is how long the output may still take after a signal. A reader that reads gets the last lines.
const interruptGrace = time.Second

// interruptibleWriter is a writer that cannot keep a command from ending.
type interruptibleWriter struct {
	out     io.Writer
	expired chan struct{} // closed when writes must fail
}

// newInterruptibleWriter returns a writer whose writes fail with context.Canceled from interruptGrace after the end of ctx.
func newInterruptibleWriter(ctx context.Context, out io.Writer) interruptibleWriter {
	w := interruptibleWriter{out: out, expired: make(chan struct{})}
	context.AfterFunc(ctx, func() {
		time.AfterFunc(interruptGrace, func() { close(w.expired) })
	})
	return w
}

// Write implements io.Writer. It must not be called again after an error.
func (w interruptibleWriter) Write(p []byte) (int, error) {
	type result struct {
		n   int
		err error
	}
	done := make(chan result, 1)
	data := bytes.Clone(p) // the goroutine may outlive this call
	// May end only with the process: a blocked write to standard output cannot be interrupted.
	go func() {
		n, err := w.out.Write(data)
		done <- result{n, err}
	}()
	select {
	case r := <-done:
		return r.n, r.err
	case <-w.expired:
		return 0, context.Canceled
	}
}
