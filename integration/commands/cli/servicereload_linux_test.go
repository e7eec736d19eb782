//go:build slow

package cli_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"vigil/internal/testenv"
)

// reloadService runs the ExecReload lines of the packaged service as systemd does: in order, until one fails.
func reloadService(t *testing.T, r *brokerProcess, dir, options string) (output string, err error) {
	t.Helper()
	unit, err := os.ReadFile("../../../packaging/vigil.service")
	testenv.Must(t, err)
	var script strings.Builder
	toShell := strings.NewReplacer("/usr/bin/vigil", `"$PROGRAM"`, "$$", "$")
	for line := range strings.Lines(string(unit)) {
		if command, ok := strings.CutPrefix(line, "ExecReload="); ok {
			script.WriteString(toShell.Replace(command))
		}
	}
	sh := exec.Command("sh", "-ec", script.String())
	sh.Dir = dir // options has relative paths, because it is split at spaces
	sh.Env = append(os.Environ(), "PROGRAM="+program(t), "OPTIONS="+options, fmt.Sprint("MAINPID=", r.cmd.Process.Pid))
	out, err := sh.CombinedOutput()
	return string(out), err
}

func TestServiceReloadReportsABrokenFile(t *testing.T) {
	t.Parallel()
	const valid = "listen: '127.0.0.1:-1'\n"
	dir := t.TempDir()
	path := writeConf(t, filepath.Join(dir, "nats.conf"), valid)
	r := runBroker(t, "-c", path)
	if out, err := reloadService(t, r, dir, "-c nats.conf"); err != nil {
		t.Fatalf("a valid file: %v\n%s", err, out)
	}
	r.errors.awaitText(t, "Reloaded server configuration")

	writeConf(t, path, valid+"authorization { users: [ {user: ann, pasword: sesame} ] }")
	if out, err := reloadService(t, r, dir, "-c nats.conf"); err == nil || !strings.Contains(out, "pasword") {
		t.Errorf("a broken file: error %v and output %q, want a failure that names the key", err, out)
	}
}

func TestServiceReloadNeedsNoFile(t *testing.T) {
	t.Parallel()
	if out, err := reloadService(t, runBroker(t, "-p", "-1"), t.TempDir(), "-p -1"); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestServiceReloadReportsAWrongFlag(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := runBroker(t, "-c", writeConf(t, filepath.Join(dir, "nats.conf"), "listen: '127.0.0.1:-1'\n"))
	for _, file := range []string{"", "-c nats.conf "} {
		for _, wrong := range []string{"--jetstrem", "--http_port 82222", "--store_dir streams", "--max_payload 2MB --max_pending 1MB"} {
			name, _, _ := strings.Cut(strings.TrimPrefix(wrong, "--"), " ")
			if out, err := reloadService(t, r, dir, file+wrong); err == nil || !strings.Contains(out, name) {
				t.Errorf("%s: error %v and output %q, want a failure that names the flag", file+wrong, err, out)
			}
		}
	}
}
