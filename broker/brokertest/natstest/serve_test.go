//go:build slow

package natstest

import (
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

func TestFailedStartNamesItsCause(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing", "pid")
	cfg := Config{Server: func(o *server.Options) { o.PidFile = missing }}
	set := newSettings(t, cfg, func(*server.Options) {})
	_, err := serve(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}, set)
	if err == nil || !strings.Contains(err.Error(), missing) {
		t.Errorf("got %v, want an error that names %s", err, missing)
	}
}
