package bench

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
)

// FindRedis returns the path of redis-server, or an error if it is not installed.
func FindRedis() (string, error) {
	path, err := exec.LookPath("redis-server")
	if err != nil {
		return "", fmt.Errorf("redis-server is not installed")
	}
	return path, nil
}

// BecomeRedis prints an address to out and replaces this process by a redis-server that listens there. The redis-server
// stores nothing, and never closes slow clients. The kernel kills it if its parent ends. BecomeRedis returns only after
// an error.
func BecomeRedis(path string, out io.Writer) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("bench: redis: %w", err)
	}
	addr := l.Addr().(*net.TCPAddr)
	if err := l.Close(); err != nil {
		return fmt.Errorf("bench: redis: %w", err)
	}
	if _, err := fmt.Fprintf(out, "redis://%s\n", addr); err != nil {
		return fmt.Errorf("bench: redis: print the address: %w", err)
	}
	err = syscall.Exec(path, []string{path,
		"--bind", "127.0.0.1", "--port", fmt.Sprint(addr.Port), "--save", "", "--appendonly", "no",
		"--protected-mode", "no", "--daemonize", "no", "--loglevel", "warning",
		"--client-output-buffer-limit", "pubsub 0 0 0",
	}, os.Environ())
	return fmt.Errorf("bench: redis: %s: %w", path, err)
}
