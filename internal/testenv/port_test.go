package testenv

import (
	"fmt"
	"net"
	"testing"
)

// A server can listen again and again on a reserved port.
func TestPort(t *testing.T) {
	port := Port(t)
	for _, host := range []string{"127.0.0.1", "127.0.0.1", ""} {
		l, err := net.Listen("tcp", fmt.Sprintf("%s:%d", host, port))
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
}
