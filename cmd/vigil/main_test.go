package main

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"vigil/cmd/vigil/internal/connect"
	"vigil/internal/testenv"
)

// programEnv makes the test binary run the vigil program.
const programEnv = "VIGIL_TEST_PROGRAM"

func TestMain(m *testing.M) {
	if os.Getenv(programEnv) != "" {
		connect.AttemptTimeout = testenv.Patience
		main()
	}
	os.Exit(m.Run())
}

// shell runs vigil for one test. Its processes share a home directory, and get none of the user's variables.
type shell struct {
	t    *testing.T
	home string
}

func newShell(t *testing.T) shell { return shell{t: t, home: t.TempDir()} }

// process is a running vigil. It is killed at the end of the test, or after testenv.Patience.
type process struct {
	t      *testing.T
	cmd    *exec.Cmd
	stdout *bufio.Reader
}

// start starts vigil in the home directory. Spaces separate the arguments in line.
func (s shell) start(line string) process {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), testenv.Patience)
	s.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, testenv.MustGet[string](s.t)(os.Executable()), strings.Fields(line)...)
	cmd.Dir = s.home
	cmd.Env = []string{programEnv + "=1", "XDG_CONFIG_HOME=" + s.home, "GORACE=atexit_sleep_ms=0"}
	cmd.Stderr = s.t.Output()
	stdout := testenv.MustGet[io.ReadCloser](s.t)(cmd.StdoutPipe())
	testenv.Must(s.t, cmd.Start())
	s.t.Cleanup(func() { _ = cmd.Wait() }) // the process was killed, or wantSuccess has checked the result
	return process{t: s.t, cmd: cmd, stdout: bufio.NewReader(stdout)}
}

// line returns the next line of the standard output.
func (p process) line() string {
	p.t.Helper()
	return strings.TrimSpace(testenv.MustGet[string](p.t)(p.stdout.ReadString('\n')))
}

// wantSuccess waits for the exit. The status must be 0, and the standard output must contain want.
func (p process) wantSuccess(want string) {
	p.t.Helper()
	out := testenv.MustGet[[]byte](p.t)(io.ReadAll(p.stdout))
	err := p.cmd.Wait()
	if err != nil || !strings.Contains(string(out), want) {
		p.t.Fatalf("vigil %s: error %v, printed %q, want %q", p.cmd.Args[1:], err, out, want)
	}
}
