//go:build slow

package tutorial_test

import (
	"io"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"vigil/internal/testenv"
)

const (
	prompt = "PROMPT> "

	enter = "\n"
	ctrlC = "\x03"
	ctrlZ = "\x1a"
)

var colour = regexp.MustCompile("\x1b\\[[0-9;]*m")

// terminal is a window with an interactive shell.
type terminal struct {
	t        *testing.T
	keyboard io.Writer
	position int // the reader has seen the screen up to here

	mu     sync.Mutex
	screen []byte // guarded by mu
}

// openTerminal starts a shell in the module's directory. The shell and its programs end with the test.
func openTerminal(t *testing.T, name string, env []string) *terminal {
	screen, device := testenv.Terminal(t)
	shell := exec.Command("/bin/sh", "-i")
	shell.Dir = root
	shell.Env = append(env, "PS1="+prompt, "ENV=")
	shell.Stdin, shell.Stdout, shell.Stderr = device, device, device
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	testenv.Must(t, shell.Start())
	testenv.Must(t, device.Close())

	term := &terminal{t: t, keyboard: screen}
	var reading sync.WaitGroup
	// Owned by the test. Ends when no process has the terminal any more; the cleanup waits for it.
	reading.Go(func() { _, _ = io.Copy(term, screen) })
	t.Cleanup(func() {
		killSession(shell.Process.Pid)
		_ = shell.Wait() // it was killed
		reading.Wait()
		t.Logf("%s:\n%s", name, term.text())
	})
	term.awaitPrompt()
	return term
}

// killSession kills a shell and its jobs. Each job has a process group of its own.
func killSession(session int) {
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		if id, _ := unix.Getsid(pid); id == session {
			_ = unix.Kill(pid, unix.SIGKILL) // fails only if the process has ended
		}
	}
}

// Write adds output to the screen.
func (term *terminal) Write(b []byte) (int, error) {
	term.mu.Lock()
	defer term.mu.Unlock()
	term.screen = append(term.screen, b...)
	return len(b), nil
}

func (term *terminal) text() string {
	term.mu.Lock()
	defer term.mu.Unlock()
	return strings.ReplaceAll(colour.ReplaceAllString(string(term.screen), ""), "\r", "")
}

func (term *terminal) press(keys string) {
	term.t.Helper()
	_, err := io.WriteString(term.keyboard, keys)
	testenv.Must(term.t, err)
}

// await waits until the screen shows these lines, in this order, after all that the reader has seen.
func (term *terminal) await(lines ...string) {
	term.t.Helper()
	for _, line := range lines {
		pattern := like(line)
		var found []int
		testenv.Eventually(term.t, line, func() bool {
			found = pattern.FindStringIndex(term.text()[term.position:])
			return found != nil
		})
		term.position += found[1]
	}
}

func (term *terminal) awaitPrompt() {
	term.t.Helper()
	term.await(prompt)
}

// run types a command, waits for its end, and returns its output.
func (term *terminal) run(command string) string {
	term.t.Helper()
	from := len(term.text())
	term.position = from
	term.press(command + enter)
	term.awaitPrompt()
	return term.text()[from:term.position]
}

// interrupt ends the program in the foreground.
func (term *terminal) interrupt() {
	term.t.Helper()
	term.position = len(term.text())
	term.press(ctrlC)
	term.awaitPrompt()
}
