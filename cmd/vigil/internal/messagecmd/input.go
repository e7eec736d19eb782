package messagecmd

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil/internal/connect"
	"vigil/internal/cli"
)

// maxInput is the maximum length of a message from standard input, in bytes. No broker can be
// configured to accept a larger payload.
const maxInput = 64 << 20

// input is standard input.
type input struct {
	reader   func() io.Reader // the first call starts a goroutine that reads
	terminal bool
	note     func(time.Time, string)
}

// inputHintDelay is how long the command waits for standard input before it prints a hint.
const inputHintDelay = time.Second

// newInput returns the standard input of a command. A read from it returns when ctx is done, even if no data
// arrives.
func newInput(ctx context.Context, cmd *cobra.Command, f *connect.Flags) input {
	source := cmd.InOrStdin()
	file, isFile := source.(*os.File)
	return input{
		terminal: isFile && cli.Terminal(file),
		reader: sync.OnceValue(func() io.Reader {
			r, w := io.Pipe()
			context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
			// Ends with the process: a blocked read from standard input cannot be interrupted.
			go func() {
				_, err := io.Copy(w, source)
				w.CloseWithError(err)
			}()
			return r
		}),
		note: f.PrintNote,
	}
}

// readAll reads everything up to the end of the input.
func (in input) readAll() ([]byte, error) {
	r := bufio.NewReader(in.reader())
	hint := time.AfterFunc(inputHintDelay, func() {
		in.note(time.Now(), "reading the message from standard input until it ends; to send an empty message, pass '' as DATA")
	})
	_, _ = r.Peek(1) // waits for the first byte; if this fails, ReadAll below returns the error
	hint.Stop()
	data, err := io.ReadAll(io.LimitReader(r, maxInput+1))
	if err == nil && len(data) > maxInput {
		err = fmt.Errorf("more than %d bytes, which is too long for one message; to send each line as a message, use --send-on newline", maxInput)
	}
	if err != nil {
		return nil, fmt.Errorf("read standard input: %w", err)
	}
	return data, nil
}
