package brokercmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"

	"vigil/internal/testkit/faultproxy"
)

// The prompts of vigil test-broker --by_hand. Each is a whole line, because the control can cause the next
// one without an Enter.
const (
	promptRunning = "The broker runs. Press Enter to crash it without a FIN."
	promptCrashed = "The broker has crashed, and its clients were not told. Press Enter to restart it."
	promptStopped = "The control has stopped the broker. Press Enter to restart it."
)

// crashByHand crashes or restarts the broker for each line of in, and writes its prompts to out. It returns
// when ctx is done or in has ended, and leaves the broker as it is.
func crashByHand(ctx context.Context, proxy *faultproxy.Proxy, in io.Reader, out io.Writer) {
	enters := make(chan error)
	// A read of standard input cannot be interrupted. So this goroutine may end only with the process.
	go readEnters(ctx, in, enters)
	// Enter does what the last prompt has announced. The control may change the broker at any time.
	prompt := promptRunning
	fmt.Fprintln(out, prompt)
	for {
		running, changed := proxy.Running()
		if running != (prompt == promptRunning) {
			prompt = promptAfterControl(running)
			fmt.Fprintln(out, prompt)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case err := <-enters:
			if err != nil {
				fmt.Fprintln(out, endOfInput(err))
				return
			}
			next, err := crashOrRestart(proxy, running)
			if err != nil {
				fmt.Fprintf(out, "That has failed: %v\n", err)
			} else {
				prompt = next
			}
			fmt.Fprintln(out, prompt)
		}
	}
}

// crashOrRestart carries out an Enter, and returns the prompt that follows a success.
func crashOrRestart(proxy *faultproxy.Proxy, running bool) (prompt string, err error) {
	if running {
		return promptCrashed, proxy.Crash(faultproxy.Scope{})
	}
	return promptRunning, proxy.Restart()
}

// promptAfterControl returns the prompt after the control has stopped or restarted the broker.
func promptAfterControl(running bool) string {
	if running {
		return promptRunning
	}
	return promptStopped
}

// endOfInput returns the message after a read of standard input has failed with err.
func endOfInput(err error) string {
	const rest = "Only the control can crash or restart the broker now. Ctrl-C ends the command."
	if errors.Is(err, io.EOF) {
		return "Standard input has ended. " + rest
	}
	return fmt.Sprintf("Cannot read standard input: %v. %s", err, rest)
}

// readEnters sends nil to enters for each line of in, however long it is. At the end, it sends the error
// of the last read.
func readEnters(ctx context.Context, in io.Reader, enters chan<- error) {
	input := bufio.NewReader(in)
	for {
		_, err := input.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			continue
		}
		select {
		case enters <- err:
		case <-ctx.Done():
			return
		}
		if err != nil {
			return
		}
	}
}
