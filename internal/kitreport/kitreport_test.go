package kitreport

import (
	"net"
	"testing"
)

func TestAddToAddsNoKey(t *testing.T) {
	for info, want := range map[string]string{
		`{"go":"go1.26","port":1}`:    `{"go":"vigil-test-kit:4000 go1.26","port":1}`,
		`{"server_name":"\"go\":\""}`: `{"server_name":"\"go\":\""}`,
	} {
		if got := string(Port(4000).AddTo([]byte(info))); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestPortIn(t *testing.T) {
	for info, want := range map[string]Port{
		`{"go":"vigil-test-kit:4000 go1.26"}`:                  4000,
		`{"go":"vigil-test-kit:70000 go1.26"}`:                 0,
		`{"go":"vigil-test-kit:"}`:                             0,
		`{"go":"go1.26","server_name":"vigil-test-kit:4000 "}`: 0,
		``: 0,
	} {
		if got := PortIn([]byte(info)); got != want {
			t.Errorf("%s: got %d, want %d", info, got, want)
		}
	}
}

func TestReportsStayOnLoopback(t *testing.T) {
	for server, want := range map[net.Addr]bool{
		&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}: true,
		&net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}: false,
		&net.UnixAddr{}:                          false,
		nil:                                      false,
	} {
		if _, ok := Port(4000).at(server); ok != want {
			t.Errorf("%v: got %t, want %t", server, ok, want)
		}
	}
}
