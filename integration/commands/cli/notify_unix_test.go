//go:build slow && unix

package cli_test

import (
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// As a systemd service, the broker notifies systemd when clients can connect, and stores streams in
// the directory of $VIGIL_STORE_DIR.
func TestService(t *testing.T) {
	dir := t.TempDir()
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(dir, "notify"), Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	t.Setenv("NOTIFY_SOCKET", filepath.Join(dir, "notify"))
	t.Setenv("VIGIL_STORE_DIR", filepath.Join(dir, "streams"))
	runBroker(t, "--jetstream", "-p", "-1")
	if err := socket.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	message := make([]byte, 100)
	n, err := socket.Read(message)
	if err != nil || string(message[:n]) != "READY=1" {
		t.Errorf("systemd got %q, %v", message[:n], err)
	}
	if _, err := os.Stat(filepath.Join(dir, "streams", "vigil-store")); err != nil {
		t.Error(err)
	}
}
