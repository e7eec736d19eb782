package kitreport

import (
	"net"
	"testing"
)

var port = Port{Number: 4000, Client: 5000}

func TestAddToAddsNoKey(t *testing.T) {
	for info, want := range map[string]string{
		`{"go":"go1.26","port":1}`:    `{"go":"vigil-test-kit:4000:5000 go1.26","port":1}`,
		`{"server_name":"\"go\":\""}`: `{"server_name":"\"go\":\""}`,
	} {
		if got := string(port.AddTo([]byte(info))); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestPortIn(t *testing.T) {
	for info, want := range map[string]Port{
		`{"go":"vigil-test-kit:4000:5000 go1.26"}`:                  port,
		`{"go":"vigil-test-kit:70000:5000 go1.26"}`:                 {},
		`{"go":"vigil-test-kit:4000 go1.26"}`:                       {},
		`{"go":"vigil-test-kit:"}`:                                  {},
		`{"go":"go1.26","server_name":"vigil-test-kit:4000:5000 "}`: {},
		``: {},
	} {
		if got := PortIn([]byte(info)); got != want {
			t.Errorf("%s: got %d, want %d", info, got, want)
		}
	}
}

func TestReportsNeedADirectConnectionOnLoopback(t *testing.T) {
	client, loopback := &net.TCPAddr{Port: 5000}, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}
	for name, c := range map[string]struct {
		client, server net.Addr
		want           bool
	}{
		"direct":          {client, loopback, true},
		"through a relay": {&net.TCPAddr{Port: 5001}, loopback, false},
		"another host":    {client, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}, false},
		"no TCP":          {&net.UnixAddr{}, &net.UnixAddr{}, false},
		"no addresses":    {},
	} {
		if _, ok := port.at(c.client, c.server); ok != c.want {
			t.Errorf("%s: got %t, want %t", name, ok, c.want)
		}
	}
}
