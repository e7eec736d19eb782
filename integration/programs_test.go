package integration_test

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

	"vigil/integration/internal/commands"
	"vigil/internal/testsupport/testenv"
)

// program is a running program of Vigil, started as users start it.
type program struct {
	cmd      *exec.Cmd
	out, err transcript
	ended    chan struct{}
	failure  error // of Wait; read after ended
}

// start starts a program. It is killed at the end of the test. stdin may be nil.
func start(t *testing.T, stdin io.Reader, name string, args ...string) *program {
	t.Helper()
	return startOn(t, nil, stdin, name, args...)
}

// startOn is start with a terminal for both outputs. If terminal is nil, they go to the program's transcripts.
func startOn(t *testing.T, terminal *os.File, stdin io.Reader, name string, args ...string) *program {
	t.Helper()
	testenv.NeedAll(t) // linking the programs takes seconds
	path := commands.Path(t, name)
	p := &program{ended: make(chan struct{})}
	p.cmd = exec.Command(path, args...)
	// Without the contexts of the user who runs the tests.
	p.cmd.Env, p.cmd.Stdin = append(withoutOurs(), "XDG_CONFIG_HOME="+filepath.Dir(path)), stdin
	p.cmd.Stdout, p.cmd.Stderr = &p.out, &p.err
	if terminal != nil {
		p.cmd.Stdout, p.cmd.Stderr = terminal, terminal
	}
	p.cmd.SysProcAttr = attributes()
	started := make(chan error, 1)
	// Owned by p; ends with the process; the cleanup waits for it. The goroutine keeps its thread: the kernel kills a
	// child when the thread that started it ends.
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer close(p.ended)
		err := p.cmd.Start()
		started <- err
		if err == nil {
			p.failure = p.cmd.Wait()
		}
	}()
	testenv.Must(t, <-started)
	t.Cleanup(func() {
		_ = p.cmd.Process.Kill() // fails only if the process has ended
		<-p.ended
		if t.Failed() {
			t.Logf("%s %s\nstdout:\n%s\nstderr:\n%s", name, strings.Join(args, " "), &p.out, &p.err)
		}
	})
	return p
}

// signal sends a signal, or skips the test if the platform has none.
func (p *program) signal(t *testing.T, s os.Signal) {
	t.Helper()
	if s == nil || runtime.GOOS == "windows" {
		t.Skipf("UNSUPPORTED: no signals on %s", runtime.GOOS)
	}
	testenv.Must(t, p.cmd.Process.Signal(s))
}

// status waits for the end of the program and returns its exit status.
func (p *program) status(t *testing.T) int {
	t.Helper()
	testenv.Await(t, "the end of "+p.cmd.Path, p.ended)
	if exit, ok := errors.AsType[*exec.ExitError](p.failure); ok {
		return exit.ExitCode()
	}
	testenv.Must(t, p.failure)
	return 0
}

// transcript has the output of a program.
type transcript struct {
	state
	text []byte // guarded by mu
}

// Write implements io.Writer.
func (o *transcript) Write(b []byte) (int, error) {
	o.update(func() { o.text = append(o.text, b...) })
	return len(b), nil
}

// String returns the whole output.
func (o *transcript) String() (s string) {
	o.read(func() { s = string(o.text) })
	return s
}

// lines returns the complete lines.
func (o *transcript) lines() []string {
	lines := strings.SplitAfter(o.String(), "\n")
	return lines[:len(lines)-1]
}

// awaitLine waits for a complete line that starts at offset from or later, and contains all words in this order. It
// returns the line and the offset after it.
func (o *transcript) awaitLine(t *testing.T, from int, words ...string) (line string, end int) {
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
	met := o.reached(t, func() bool {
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

// count returns the number of lines that contain a word.
func (o *transcript) count(word string) int {
	n := 0
	for _, line := range o.lines() {
		if strings.Contains(line, word) {
			n++
		}
	}
	return n
}

// checkOneLine checks that a program failed with this status, and with one line on standard error that names the
// program and the problem.
func checkOneLine(t *testing.T, p *program, status int, words ...string) {
	t.Helper()
	if got := p.status(t); got != status {
		t.Errorf("exit status %d, want %d", got, status)
	}
	lines := p.err.lines()
	// Events of the connection are on lines that begin with the time of day. The error is one more line.
	lines = slices.DeleteFunc(lines, func(line string) bool { return len(line) > 12 && line[2] == ':' && line[8] == '.' })
	if len(lines) != 1 || !strings.HasPrefix(lines[0], "vigil") {
		t.Fatalf("standard error has %d lines, want one that begins with the program's name:\n%s", len(lines), &p.err)
	}
	for _, w := range words {
		if !strings.Contains(lines[0], w) {
			t.Errorf("%q does not contain %q", lines[0], w)
		}
	}
	if out := p.out.String(); out != "" {
		t.Errorf("standard output: %q, want nothing", out)
	}
}
