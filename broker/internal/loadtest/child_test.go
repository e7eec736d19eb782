//go:build slow

package loadtest

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/internal/testenv/natsserver"
)

// childVariable holds the configuration of a broker in a child process. A broker's memory
// and CPU time can only be measured if its clients are in another process.
const childVariable = "VIGIL_TEST_BROKER"

type childConfig struct {
	// NATSServer starts nats-server with its defaults, and ignores the other fields.
	NATSServer       bool
	MemoryBudget     int
	HandshakeTimeout time.Duration
	// FewDescriptors limits the process to fewDescriptors open files, if the system
	// supports that.
	FewDescriptors bool
	// With CertFile and KeyFile, clients can use TLS and log in, but need not.
	CertFile, KeyFile string
}

const fewDescriptors = 64

// serveAsChild runs a broker until standard input ends.
func serveAsChild(config string) {
	var cfg childConfig
	if err := json.Unmarshal([]byte(config), &cfg); err != nil {
		panic(err)
	}
	if cfg.NATSServer {
		serveNATSServer()
		return
	}
	if cfg.FewDescriptors {
		if err := limitDescriptors(); err != nil {
			panic(err)
		}
	}
	own := broker.Config{Port: broker.RandomPort, MemoryBudget: cfg.MemoryBudget, HandshakeTimeout: cfg.HandshakeTimeout}
	if cfg.CertFile != "" {
		cert, err := tls.LoadX509KeyPair(cfg.CertFile, cfg.KeyFile)
		if err != nil {
			panic(err)
		}
		own.TLS = &broker.TLS{Config: &tls.Config{Certificates: []tls.Certificate{cert}}, AllowPlain: true}
		own.Users = []broker.User{{Name: "anybody"}, {Name: "hashed", Proof: costly{}}}
		own.NoAuthUser = "anybody"
	}
	b, err := broker.Start(own)
	if err != nil {
		panic(err)
	}
	go func() { // ends with the process
		for range time.Tick(100 * time.Millisecond) { // like vigil broker
			debug.SetMemoryLimit(b.MemoryLimit())
		}
	}()
	fmt.Println(b.Addr())
	_, _ = io.Copy(io.Discard, os.Stdin)
	_ = b.Shutdown(context.Background())
}

// serveNATSServer runs nats-server until standard input ends.
func serveNATSServer() {
	s, err := natsserver.Run(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT})
	if err != nil {
		panic(err)
	}
	fmt.Println(s.Addr())
	_, _ = io.Copy(io.Discard, os.Stdin)
}

// startSelf starts the test binary as a child process with a configuration in an
// environment variable. The child ends when its standard input is closed, by end or at
// the end of the test. line is the first line that it prints.
func startSelf(t testing.TB, variable string, config any) (line string, pid int, end func()) {
	t.Helper()
	text, _ := json.Marshal(config)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), variable+"="+string(text))
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	end = sync.OnceFunc(func() {
		stdin.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("the child of %s ends with %v", variable, err)
		}
	})
	t.Cleanup(end)
	line, err = bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(line), cmd.Process.Pid, end
}

// costly is a Proof that takes as long as a slow password hash, and that no client can
// pass.
type costly struct{}

func (costly) Proves(*broker.Credentials) bool {
	for begun := time.Now(); time.Since(begun) < 50*time.Millisecond; {
		sha256.Sum256(nil)
	}
	return false
}

// childBroker is a broker in a process of its own.
type childBroker struct {
	addr string
	pid  int
}

func startChild(t testing.TB, cfg childConfig) *childBroker {
	t.Helper()
	if _, err := os.Stat("/proc/self/status"); err != nil {
		t.Skip("cannot read the resident memory:", err)
	}
	addr, pid, _ := startSelf(t, childVariable, cfg)
	return &childBroker{addr, pid}
}

// memory returns a value from /proc/PID/status in bytes: VmRSS is the resident memory,
// VmHWM its maximum so far.
func (b *childBroker) memory(t testing.TB, name string) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) == 3 && fields[0] == name+":" {
			kb, _ := strconv.Atoi(fields[1])
			return kb << 10
		}
	}
	t.Fatalf("no %s in /proc/%d/status", name, b.pid)
	return 0
}

// descriptors returns the number of the process's open files.
func (b *childBroker) descriptors(t testing.TB) int {
	t.Helper()
	list, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", b.pid))
	if err != nil {
		t.Fatal(err)
	}
	return len(list)
}

// dial connects and sends text.
func (b *childBroker) dial(t testing.TB, text string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", b.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if _, err := io.WriteString(conn, text); err != nil {
		t.Fatal(err)
	}
	return conn
}
