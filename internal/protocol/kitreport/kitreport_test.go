package kitreport

import (
	"bytes"
	"encoding/json"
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

func FuzzPortIn(f *testing.F) {
	f.Add([]byte(`go1.26"}`), port.Number, port.Client)
	f.Add([]byte(portMark+"70000:-1"), uint16(65535), uint16(0))
	f.Fuzz(func(t *testing.T, text []byte, number, client uint16) {
		if got := PortIn(text); got != (Port{}) && !bytes.Contains(text, []byte(portMark)) {
			t.Errorf("got %d from a text without the mark", got)
		}
		want := Port{Number: number, Client: client}
		info := want.AddTo(append([]byte("{"+goKey), text...))
		if got := PortIn(info); got != want {
			t.Errorf("%q: got %d, want %d", info, got, want)
		}
	})
}

// addressedConn has only addresses.
type addressedConn struct {
	net.Conn
	local, remote net.Addr
}

func (c addressedConn) LocalAddr() net.Addr  { return c.local }
func (c addressedConn) RemoteAddr() net.Addr { return c.remote }

func TestSendFirstWaitsForTheKit(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	handled := make(chan Report, 1)
	go func() {
		nc, err := listener.Accept()
		if err != nil {
			return
		}
		defer nc.Close()
		var r Report
		_ = json.NewDecoder(nc).Decode(&r) // the test checks r
		handled <- r
	}()
	kit := listener.Addr().(*net.TCPAddr)
	nc := addressedConn{local: &net.TCPAddr{IP: kit.IP, Port: 5000}, remote: kit}
	SendFirst(nc, Port{Number: uint16(kit.Port), Client: 5000}, Standby, t.Context().Done())
	if len(handled) == 0 {
		t.Fatal("SendFirst has returned before the kit had the report")
	}
	if got := <-handled; got.Client != "127.0.0.1:5000" || got.State != Standby {
		t.Errorf("the kit got %+v", got)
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
		if _, ok := port.addressFor(addressedConn{local: c.client, remote: c.server}); ok != c.want {
			t.Errorf("%s: got %t, want %t", name, ok, c.want)
		}
	}
}
