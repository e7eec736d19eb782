//go:build unix

package main

import (
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/rawconn"
)

var stopSignals = []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGUSR2}

// In lame duck mode, the broker keeps its clients for a while. SIGTERM stops it at once.
func TestBrokerLameDuck(t *testing.T) {
	t.Parallel()
	r := runBroker(t, "-p", strconv.Itoa(testenv.Port(t))) // a port that no other test uses
	addr := strings.TrimPrefix(r.url, "nats://")
	c := rawconn.Dial(t, r.url)
	say := func(text, want string) {
		t.Helper()
		c.Exchange(t, text, want)
	}
	say("CONNECT {\"verbose\":false,\"protocol\":1}\r\nPING\r\n", `"connect_info":true`)
	if err := r.cmd.Process.Signal(syscall.SIGUSR2); err != nil {
		t.Fatal(err)
	}
	say("", `"ldm":true`)
	if extra, err := net.Dial("tcp", addr); err == nil {
		extra.Close()
		t.Error("the broker still listens")
	}
	say("PING\r\n", "PONG")
	if err := r.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	r.wantStopped(t, "")
}

// Without a configuration file, the broker reports SIGHUP and changes nothing. Its clients stay
// connected, and its files stay until it stops.
func TestBrokerIgnoresHangup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pid := filepath.Join(dir, "pid")
	r := runBroker(t, "-p", "-1", "-D", "-P", pid, "--ports_file_dir", dir)
	c := rawconn.Dial(t, r.url)
	c.Exchange(t, "CONNECT {}\r\nPING\r\n", "PONG")
	for range 2 {
		if err := r.cmd.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
	}
	r.errors.awaitText(t, "reload ignored")
	c.Exchange(t, "PING\r\n", "PONG")
	rawconn.Dial(t, r.url).Exchange(t, "PING\r\n", "PONG")
	if left, err := os.ReadDir(dir); len(left) != 2 {
		t.Errorf("files %v (error %v), want those of the pid and the ports", left, err)
	}
	if err := r.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := r.cmd.Wait(); err != nil {
		t.Errorf("exited with %v", err)
	}
	wantEmpty(t, dir)
}
