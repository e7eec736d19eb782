package rig

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
)

// Program is a running program of Vigil, started as users start it.
type Program struct {
	Cmd      *exec.Cmd
	Out, Err Transcript
	Ended    chan struct{}
	failure  error // of Wait; read after Ended
}

// StartProgram starts a program. It is killed at the end of the test. stdin may be nil.
func StartProgram(t *testing.T, stdin io.Reader, name string, args ...string) *Program {
	t.Helper()
	return StartProgramOn(t, nil, stdin, name, args...)
}

// StartProgramOn is StartProgram with a terminal for both outputs. If terminal is nil, they go to the program's transcripts.
func StartProgramOn(t *testing.T, terminal *os.File, stdin io.Reader, name string, args ...string) *Program {
	t.Helper()
	path := commands.Path(t, name)
	p := &Program{Ended: make(chan struct{})}
	p.Cmd = exec.Command(path, args...)
	// Without the contexts of the user who runs the tests.
	p.Cmd.Env, p.Cmd.Stdin = append(UserEnv(), "XDG_CONFIG_HOME="+filepath.Dir(path)), stdin
	p.Cmd.Stdout, p.Cmd.Stderr = &p.Out, &p.Err
	if terminal != nil {
		p.Cmd.Stdout, p.Cmd.Stderr = terminal, terminal
	}
	p.Cmd.SysProcAttr = attributes()
	started := make(chan error, 1)
	// Owned by p; ends with the process; the cleanup waits for it. The goroutine keeps its thread: the kernel kills a
	// child when the thread that started it ends.
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer close(p.Ended)
		err := p.Cmd.Start()
		started <- err
		if err == nil {
			p.failure = p.Cmd.Wait()
		}
	}()
	testenv.Must(t, <-started)
	t.Cleanup(func() {
		_ = p.Cmd.Process.Kill() // fails only if the process has ended
		<-p.Ended
		if t.Failed() {
			t.Logf("%s %s\nstdout:\n%s\nstderr:\n%s", name, strings.Join(args, " "), &p.Out, &p.Err)
		}
	})
	return p
}

// Signal sends a signal, or skips the test if the platform has none.
func (p *Program) Signal(t *testing.T, s os.Signal) {
	t.Helper()
	if s == nil || runtime.GOOS == "windows" {
		t.Skipf("UNSUPPORTED: no signals on %s", runtime.GOOS)
	}
	testenv.Must(t, p.Cmd.Process.Signal(s))
}

// Status waits for the end of the program and returns its exit status.
func (p *Program) Status(t *testing.T) int {
	t.Helper()
	testenv.Await(t, "the end of "+p.Cmd.Path, p.Ended)
	if exit, ok := errors.AsType[*exec.ExitError](p.failure); ok {
		return exit.ExitCode()
	}
	testenv.Must(t, p.failure)
	return 0
}

// Transcript has the output of a program.
type Transcript struct {
	State
	text []byte // guarded by State
}

// Write implements io.Writer.
func (o *Transcript) Write(b []byte) (int, error) {
	o.Update(func() { o.text = append(o.text, b...) })
	return len(b), nil
}

// String returns the whole output.
func (o *Transcript) String() (s string) {
	o.View(func() { s = string(o.text) })
	return s
}

// Lines returns the complete lines.
func (o *Transcript) Lines() []string {
	lines := strings.SplitAfter(o.String(), "\n")
	return lines[:len(lines)-1]
}

// AwaitLine waits for a complete line that starts at offset from or later, and contains all words in this order. It
// returns the line and the offset after it.
func (o *Transcript) AwaitLine(t *testing.T, from int, words ...string) (line string, end int) {
	t.Helper()
	holds := func(line string) bool {
		for _, w := range words {
			_, rest, ok := strings.Cut(line, w)
			if !ok {
				return false
			}
			line = rest
		}
		return true
	}
	met := o.Reached(t, func() bool {
		for end = from; ; {
			n := bytes.IndexByte(o.text[end:], '\n')
			if n < 0 {
				return false
			}
			line = string(o.text[end : end+n])
			end += n + 1
			if holds(line) {
				return true
			}
		}
	})
	if !met {
		t.Fatalf("no line with %q in:\n%s", words, o)
	}
	return line, end
}

// Count returns the number of lines that contain a word.
func (o *Transcript) Count(word string) int {
	n := 0
	for _, line := range o.Lines() {
		if strings.Contains(line, word) {
			n++
		}
	}
	return n
}

// CheckOneLine checks that a program failed with this status, and with one line on standard error that names the
// program and the problem.
func CheckOneLine(t *testing.T, p *Program, status int, words ...string) {
	t.Helper()
	if got := p.Status(t); got != status {
		t.Errorf("exit status %d, want %d", got, status)
	}
	lines := p.Err.Lines()
	// Events of the connection are on lines that begin with the time of day. The error is one more line.
	lines = slices.DeleteFunc(lines, func(line string) bool { return len(line) > 12 && line[2] == ':' && line[8] == '.' })
	if len(lines) != 1 || !strings.HasPrefix(lines[0], "vigil") {
		t.Fatalf("standard error has %d lines, want one that begins with the program's name:\n%s", len(lines), &p.Err)
	}
	for _, w := range words {
		if !strings.Contains(lines[0], w) {
			t.Errorf("%q does not contain %q", lines[0], w)
		}
	}
	if out := p.Out.String(); out != "" {
		t.Errorf("standard output: %q, want nothing", out)
	}
}
