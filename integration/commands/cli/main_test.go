//go:build slow

// These tests run the program vigil as a process, with Vigil's broker and with nats-server.
package cli_test

import (
	"testing"

	"vigil/internal/lab/cluster"
	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
)

func TestMain(m *testing.M) {
	cluster.Play()
	defer commands.Remove()
	testenv.SideBySide(4) // with more processes at a time, a login could exceed the clients' timeout
	m.Run()
}

// program returns the path of vigil.
func program(t *testing.T) string {
	t.Helper()
	return commands.Path(t, "vigil")
}

// record is a line that vigil prints with --json. It has only the keys that the tests read.
type record struct {
	Type   string   `json:"type"`
	Data   *string  `json:"data"`
	RTT    *float64 `json:"rtt_ms"`
	State  string   `json:"state"`
	Server string   `json:"server"`
	Error  string   `json:"error"`
}
