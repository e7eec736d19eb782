//go:build slow && unix

package cli_test

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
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

// Without clients, lame duck mode ends at once.
func TestBrokerLogsItsStopAfterLameDuckMode(t *testing.T) {
	t.Parallel()
	r := runBroker(t, "-p", "-1")
	testenv.Must(t, r.cmd.Process.Signal(syscall.SIGUSR2))
	r.wantStopped(t, "")
}

// SIGTERM waits for a subscriber's backlog, also in lame duck mode.
func TestBrokerStopsWithABacklog(t *testing.T) {
	t.Parallel()
	begin := func(t *testing.T) (*brokerProcess, *rawconn.Conn) {
		r := runBroker(t, "-p", "-1")
		sub, pub := rawconn.Dial(t, r.url), rawconn.Dial(t, r.url)
		sub.Exchange(t, "CONNECT {}\r\nSUB * 1\r\nPING\r\n", "PONG")
		backlog := strings.Repeat("PUB a 100000\r\n"+strings.Repeat("x", 100000)+"\r\n", 20) + "PUB last 0\r\n\r\n"
		pub.Exchange(t, "CONNECT {\"protocol\":1}\r\n"+backlog+"PING\r\n", "PONG")
		testenv.Must(t, r.cmd.Process.Signal(syscall.SIGUSR2))
		pub.Exchange(t, "", `"ldm":true`)
		testenv.Must(t, r.cmd.Process.Signal(syscall.SIGTERM))
		_, err := io.Copy(io.Discard, pub) // until the stop has begun
		testenv.Must(t, err)
		return r, sub
	}
	t.Run("read", func(t *testing.T) {
		r, sub := begin(t)
		sub.Exchange(t, "PING\r\n", "MSG last")
		sub.Close()
		r.wantStopped(t, "")
	})
	t.Run("frozen", func(t *testing.T) {
		r, _ := begin(t)
		testenv.Must(t, r.cmd.Wait())
		r.errors.awaitText(t, "output dropped")
	})
	t.Run("second signal", func(t *testing.T) {
		r, _ := begin(t)
		// The broker stops catching signals at some time after the first one. This goroutine ends with the broker.
		go testenv.Poll(func() bool { return r.cmd.Process.Signal(syscall.SIGTERM) != nil })
		_ = r.cmd.Wait() // the state has the result
		if r.cmd.ProcessState.Exited() || strings.Contains(r.errors.String(), "output dropped") {
			t.Errorf("the broker has waited for its subscriber: %v", r.cmd.ProcessState)
		}
	})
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
