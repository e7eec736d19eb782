package install_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"vigil/internal/testsupport/testenv"
)

// By default, systemd restarts a service after 100 ms, and gives up after 5 starts within 10 s.
func TestUnitRestartsWithoutLimit(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root, "packaging", "vigil.service"))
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
	if got := settings["[Service]Restart"]; got != "on-failure" && got != "always" {
		t.Errorf("Restart is %q, want a restart after each failure", got)
	}
	if got := settings["[Unit]StartLimitIntervalSec"]; got != "0" {
		t.Errorf("StartLimitIntervalSec is %q, want 0 for no limit", got)
	}
	if pause, err := time.ParseDuration(settings["[Service]RestartSec"]); err != nil || pause < time.Second {
		t.Errorf("RestartSec is %v, error %v; want at least 1 s, or a failing broker floods the journal", pause, err)
	}
}
