//go:build slow

package install_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// In CI, these environment variables make tests fail that would otherwise be skipped.
const (
	requireSystemd    = "VIGIL_REQUIRE_SYSTEMD"
	requirePodman     = "VIGIL_REQUIRE_PODMAN"
	requirePrometheus = "VIGIL_REQUIRE_PROMETHEUS"
	requireNode       = "VIGIL_REQUIRE_NODE"
)

// unsupported skips a test, or fails it if the environment variable is set.
func unsupported(t *testing.T, required string, reason error) {
	t.Helper()
	if os.Getenv(required) != "" {
		t.Fatalf("%s is set, but: %v", required, reason)
	}
	t.Skip("UNSUPPORTED: ", reason)
}

// machine is a system in its own namespaces, with a real systemd.
type machine struct{ pid string }

// boot starts a machine that has a clone of the repository as /clone. It ends with the test.
func boot(t *testing.T, clone string) machine {
	t.Helper()
	if os.Getuid() != 0 {
		unsupported(t, requireSystemd, errors.New("systemd needs root"))
	}
	if _, err := exec.LookPath("dpkg"); err != nil {
		unsupported(t, requireSystemd, err)
	}
	script, err := filepath.Abs("testdata/machine.sh")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("unshare", "--mount", "--propagation", "private", script, t.TempDir(), clone)
	var log strings.Builder
	cmd.Stderr = &log
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	line, _ := bufio.NewReader(out).ReadString('\n')
	m := machine{strings.TrimSpace(line)}
	if m.pid == "" {
		_ = in.Close()
		unsupported(t, requireSystemd, fmt.Errorf("systemd did not start: %v\n%s", cmd.Wait(), &log))
	}
	t.Cleanup(func() {
		_ = in.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("the machine ended with %v\n%s", err, &log)
		}
	})
	t.Cleanup(func() {
		if t.Failed() {
			journal, _ := exec.Command("nsenter", "--target", m.pid, "--mount", "--pid", "journalctl", "--lines", "60").CombinedOutput()
			t.Logf("the end of the journal:\n%s", journal)
		}
	})
	return m
}

// run runs commands in a directory of the machine and returns their standard output.
func (m machine) run(t *testing.T, dir, commands string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", "--target", m.pid, "--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup",
		"env", "-i", "PATH=/usr/sbin:/usr/bin", "HOME=/root", "bash", "-e", "-c", `cd "$0"; eval "$1"`, dir, commands)
	cmd.WaitDelay = time.Second
	var log strings.Builder
	cmd.Stderr = &log
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s\n%v\n%s%s", commands, err, out, &log)
	}
	return string(out)
}

// await repeats a command until it succeeds.
func (m machine) await(t *testing.T, command string) {
	t.Helper()
	m.run(t, "/", "until "+command+"; do sleep 0.5; done")
}
