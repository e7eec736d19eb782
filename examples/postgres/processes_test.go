//go:build slow && linux

package main

import (
	"crypto/rand"
	"database/sql"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// timeout limits each wait. It is long, because no test judges speed.
const timeout = 2 * time.Minute

const roleVariable = "VIGIL_EXAMPLE_ROLE"

// The test binary is also the example and nats-server, so that the test need not build them.
func TestMain(m *testing.M) {
	switch os.Getenv(roleVariable) {
	case "reader":
		main()
	case "nats-server":
		port, err := strconv.Atoi(os.Args[1])
		if err != nil {
			log.Fatal(err)
		}
		s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: port, JetStream: true, StoreDir: os.Args[2]})
		if err != nil {
			log.Fatal(err)
		}
		s.Start()
		s.WaitForShutdown()
	default:
		m.Run()
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(timeout); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("waited %v for: %s", timeout, what)
		}
	}
}

// reservePort binds a free port without listening. So the kernel gives it to no other program while its server is down.
func reservePort(t *testing.T) string {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	must(t, err)
	t.Cleanup(func() { syscall.Close(fd) })
	must(t, syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	must(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	addr, err := syscall.Getsockname(fd)
	must(t, err)
	return strconv.Itoa(addr.(*syscall.SockaddrInet4).Port)
}

type process struct {
	cmd  *exec.Cmd
	wait func() error
}

// start runs cmd until the test ends. Then cmd gets the signal in its Pdeathsig, as it does if the test crashes.
func start(t *testing.T, cmd *exec.Cmd) process {
	cmd.Stderr = t.Output()
	must(t, cmd.Start())
	p := process{cmd, sync.OnceValue(cmd.Wait)}
	t.Cleanup(func() { _ = p.stop(cmd.SysProcAttr.Pdeathsig) })
	return p
}

func (p process) stop(signal syscall.Signal) error {
	_ = p.cmd.Process.Signal(signal) // fails only if the process has ended
	return p.wait()
}

func (p process) kill() { _ = p.stop(syscall.SIGKILL) }

func startRole(t *testing.T, role string, args ...string) process {
	self, err := os.Executable()
	must(t, err)
	cmd := exec.Command(self, args...)
	cmd.Env = append(os.Environ(), roleVariable+"="+role)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return start(t, cmd)
}

// findPostgres returns the folder of its programs, or skips the test. If VIGIL_REQUIRE_POSTGRES is set, as in CI, the test fails.
func findPostgres(t *testing.T) string {
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb"); len(found) > 0 {
		return filepath.Dir(found[len(found)-1])
	}
	const reason = "/usr/lib/postgresql has no server; install the package postgresql"
	if os.Getenv("VIGIL_REQUIRE_POSTGRES") != "" {
		t.Fatal(reason)
	}
	t.Skip(reason)
	return ""
}

// postgresHome returns a temporary folder and its owner, which is nil for the current user. PostgreSQL refuses to run as root.
func postgresHome(t *testing.T) (dir string, owner *syscall.Credential) {
	if os.Getuid() != 0 {
		return t.TempDir(), nil
	}
	nobody, err := user.Lookup("nobody")
	must(t, err)
	uid, err := strconv.Atoi(nobody.Uid)
	must(t, err)
	gid, err := strconv.Atoi(nobody.Gid)
	must(t, err)
	dir, err = os.MkdirTemp("/tmp", "vigil-postgres-") // root's TMPDIR may be closed to other users
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	must(t, os.Chown(dir, uid, gid))
	return dir, &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

func startPostgres(t *testing.T) (db *sql.DB, url string) {
	bin := findPostgres(t)
	dir, owner := postgresHome(t)
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(bin, name), args...)
		cmd.Dir = dir
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: owner, Pdeathsig: syscall.SIGQUIT} // also ends the server's children
		return cmd
	}
	password := rand.Text() // other users of the machine can reach the port
	must(t, os.WriteFile(filepath.Join(dir, "password"), []byte(password), 0o644))
	initdb := command("initdb", "-D", "data", "--username=test", "--auth=scram-sha-256", "--pwfile=password", "--no-locale", "--encoding=UTF8", "--no-sync")
	if out, err := initdb.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	port := reservePort(t)
	// The folder's path may be too long for a Unix socket.
	start(t, command("postgres", "-D", "data", "-h", "127.0.0.1", "-p", port, "-c", "unix_socket_directories=", "-c", "fsync=off"))
	url = fmt.Sprintf("postgres://test:%s@127.0.0.1:%s/postgres?sslmode=disable", password, port)
	db, err := sql.Open("pgx", url)
	must(t, err)
	t.Cleanup(func() { db.Close() })
	eventually(t, "PostgreSQL accepts connections", func() bool { return db.PingContext(t.Context()) == nil })
	return db, url
}
