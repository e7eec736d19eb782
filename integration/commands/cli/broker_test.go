//go:build slow

package cli_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// brokerProcess is a running vigil broker.
type brokerProcess struct {
	cmd    *exec.Cmd
	url    string
	errors capture
}

// capture collects what a program prints.
type capture struct {
	mu      sync.Mutex
	text    strings.Builder
	written chan struct{} // has a value after new text was added
}

// Write implements io.Writer.
func (w *capture) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	select {
	case w.written <- struct{}{}:
	default:
	}
	return w.text.Write(p)
}

func (w *capture) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.String()
}

// awaitText waits until the program has printed text.
func (w *capture) awaitText(t *testing.T, text string) {
	t.Helper()
	for deadline := time.After(patience); !strings.Contains(w.String(), text); {
		select {
		case <-w.written:
		case <-deadline:
			t.Fatalf("did not print %q, but %q", text, w)
		}
	}
}

// patience is the time that tests wait for an event before they fail.
const patience = testenv.Patience

func runBroker(t *testing.T, args ...string) *brokerProcess {
	t.Helper()
	r := &brokerProcess{errors: capture{written: make(chan struct{}, 1)}, cmd: exec.Command(program(t), append([]string{"broker"}, args...)...)}
	r.cmd.Stderr = &r.errors
	out, err := r.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := r.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = r.cmd.Process.Kill()
		_ = r.cmd.Wait()
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatalf("no URL: %v", err)
	}
	r.url = strings.TrimSpace(line)
	return r
}

// wantStopped waits until the broker exits. It fails the test unless the exit status is 0 and
// standard error has only printed and the lines of every start and stop.
func (r *brokerProcess) wantStopped(t *testing.T, printed string) {
	t.Helper()
	version := testenv.MustGet[[]byte](t)(exec.Command(program(t), "--version").Output())
	printed = strings.Replace(string(version), "vigil", "vigil:", 1) + printed + "vigil: no login configured: every user of this machine can publish and subscribe\n" +
		"vigil: Listening for client connections on " + strings.TrimPrefix(r.url, "nats://") + "\nvigil: Server is ready\nvigil: the broker has stopped\n"
	if err := r.cmd.Wait(); err != nil || r.errors.String() != printed {
		t.Errorf("exited with %v, printed %q, want %q", err, r.errors.String(), printed)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func wantEmpty(t *testing.T, dir string) {
	t.Helper()
	left, err := os.ReadDir(dir)
	if err != nil || len(left) > 0 {
		t.Errorf("files left in the directory: %v (error %v)", left, err)
	}
}

func TestBrokerStopsBySignal(t *testing.T) {
	t.Parallel()
	for _, signal := range stopSignals {
		t.Run(signal.String(), func(t *testing.T) {
			dir := t.TempDir()
			pid := filepath.Join(dir, "vigil.pid")
			r := runBroker(t, "-p", "-1", "-m", "-1", "-P", pid, "--ports_file_dir", dir, "--server_name", "me")
			if got, want := read(t, pid), strconv.Itoa(r.cmd.Process.Pid); got != want {
				t.Errorf("pid file %q, want %q", got, want)
			}
			var ports struct{ NATS, Monitoring []string }
			name := fmt.Sprintf("%s_%d.ports", filepath.Base(program(t)), r.cmd.Process.Pid)
			if err := json.Unmarshal([]byte(read(t, filepath.Join(dir, name))), &ports); err != nil {
				t.Fatal(err)
			}
			if len(ports.NATS) != 1 || ports.NATS[0] != r.url || len(ports.Monitoring) != 1 {
				t.Fatalf("ports %+v, URL %s", ports, r.url)
			}
			answer, err := http.Get(ports.Monitoring[0] + "/varz")
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(answer.Body)
			answer.Body.Close()
			if err != nil || !strings.Contains(string(body), `"server_name": "me"`) {
				t.Errorf("varz %s (error %v)", body, err)
			}
			if left, _ := filepath.Glob(filepath.Join(dir, ".*")); len(left) > 0 {
				t.Errorf("temporary files left: %v", left)
			}
			if err := r.cmd.Process.Signal(signal); err != nil {
				t.Fatal(err)
			}
			r.wantStopped(t, "vigil: monitoring: "+ports.Monitoring[0]+"\n")
			wantEmpty(t, dir)
		})
	}
}

func TestBrokerFails(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	port := strconv.Itoa(taken.Addr().(*net.TCPAddr).Port)
	for _, c := range []struct {
		args   string
		status int
		want   string
	}{
		{"-p " + port, 1, "address already in use"},
		{"-p -1 -m " + port, 1, "listen for monitoring"},
		{"-p -1 --http_port 70000", 2, "http_port 70000: want 1 to 65535"},
		{"-p -1 --max_payload x", 2, `--max_payload "x": want a size`},
		{"-p -1 --max_pending 5", 2, "--max_pending 5: want at least --max_payload, 1048576"},
		{"-p -1 --connect_urls nowhere", 2, `--connect_urls: "nowhere": want host:port`},
		{"-p -1 -P /nowhere/vigil.pid", 1, "pid file: write: "},
		{"-p -1 --ports_file_dir /nowhere", 1, "ports file: write: "},
	} {
		out := runProgram(t, c.status, append([]string{"broker"}, strings.Fields(c.args)...)...)
		if !strings.Contains(out, c.want) || strings.Count(out, "\n") != 1 {
			t.Errorf("%s: printed %q", c.args, out)
		}
	}
}

// runProgram runs the program, checks its exit status and returns its output.
func runProgram(t *testing.T, status int, args ...string) string {
	t.Helper()
	cmd := exec.Command(program(t), args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != status {
		t.Errorf("%q: exited with %v, printed %q, want status %d", args, err, out, status)
	}
	return string(out)
}
