package testenv

import (
	"fmt"
	"net"
	"testing"
)

// Port returns a free port for a server that a test stops and starts again. The port stays reserved until
// the end of the test. So while the server is down, the kernel does not give the port to another program that
// listens on any free port. The test's server can listen on the port by its number, on any address.
func Port(t testing.TB) int {
	t.Helper()
	port, release, err := reservePort()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return port
}

// RefusingURL returns the URL of a server that refuses connections: nothing listens on its port, and the
// test has reserved it.
func RefusingURL(t testing.TB) string {
	t.Helper()
	return fmt.Sprintf("nats://127.0.0.1:%d", Port(t))
}

// ListenError returns the error for a second listener on a port of 127.0.0.1. Its text depends on the system, and on
// Windows also on the language.
func ListenError(t testing.TB, takenPort int) error {
	t.Helper()
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", takenPort))
	if err == nil {
		l.Close()
		t.Fatalf("port %d is free", takenPort)
	}
	return err
}
