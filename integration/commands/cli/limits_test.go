//go:build slow

package cli_test

import (
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

// The broker applies the limits.
func TestBrokerAppliesItsFlags(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	runBroker(t, "-p", "-1", "-m", "-1", "--ports_file_dir", dir, "--max_payload", "2MB", "--max_control_line", "1KB",
		"--max_connections", "7", "--max_subscriptions", "5", "--max_pending", "3MB", "--write_deadline", "3s", "--ping_interval", "17s", "--ping_max", "4")
	files, err := filepath.Glob(filepath.Join(dir, "*.ports"))
	if err != nil || len(files) != 1 {
		t.Fatalf("ports files %v (error %v)", files, err)
	}
	var ports struct{ Monitoring []string }
	if err := json.Unmarshal([]byte(read(t, files[0])), &ports); err != nil {
		t.Fatal(err)
	}
	answer, err := http.Get(ports.Monitoring[0] + "/varz")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	for _, want := range []string{
		`"max_payload": 2097152,`, `"max_control_line": 1024,`, `"max_connections": 7,`, `"max_subscriptions": 5,`,
		`"max_pending": 3145728,`, `"write_deadline": 3000000000,`, `"ping_interval": 17000000000,`, `"ping_max": 4,`,
	} {
		if err != nil || !strings.Contains(string(body), want) {
			t.Errorf("no %s in %s (error %v)", want, body, err)
		}
	}
}
