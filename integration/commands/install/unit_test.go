//go:build slow

package install_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// readUnit returns the settings of a unit file, with keys such as "[Service]Restart".
func readUnit(t *testing.T, name string) map[string]string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "packaging", name))
	testenv.Must(t, err)
	section, settings := "", make(map[string]string) // systemd ignores a key in the wrong section
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if key, value, ok := strings.Cut(line, "="); ok {
			settings[section+key] = value
		} else if strings.HasPrefix(line, "[") {
			section = line
		}
	}
	return settings
}

func TestUnitLetsTheProxyFinish(t *testing.T) {
	timeout, err := time.ParseDuration(readUnit(t, "vigil-proxy.service")["[Service]TimeoutStopSec"])
	if err != nil || timeout <= 25*time.Second {
		t.Errorf("TimeoutStopSec is %v, error %v; want more than the 25 s in which queued data may leave", timeout, err)
	}
}

// By default, systemd restarts a service after 100 ms, and gives up after 5 starts within 10 s.
func TestUnitRestartsWithoutLimit(t *testing.T) {
	for _, name := range []string{"vigil.service", "vigil-proxy.service"} {
		t.Run(name, func(t *testing.T) { checkRestart(t, readUnit(t, name)) })
	}
}

func checkRestart(t *testing.T, settings map[string]string) {
	if got := settings["[Service]Restart"]; got != "on-failure" && got != "always" {
		t.Errorf("Restart is %q, want a restart after each failure", got)
	}
	if got := settings["[Unit]StartLimitIntervalSec"]; got != "0" {
		t.Errorf("StartLimitIntervalSec is %q, want 0 for no limit", got)
	}
	if pause, err := time.ParseDuration(settings["[Service]RestartSec"]); err != nil || pause < time.Second {
		t.Errorf("RestartSec is %v, error %v; want at least 1 s, or a failing service floods the journal", pause, err)
	}
}
