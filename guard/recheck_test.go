package guard

import (
	"net"
	"testing"

	"vigil/internal/testenv"
)

func TestDialDirectly(t *testing.T) {
	l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	bare := testenv.MustGet[net.Conn](t)(net.Dial("tcp", l.Addr().String()))
	defer bare.Close()
	wrapped := struct{ net.Conn }{bare}
	pipe, _ := net.Pipe()
	for _, tc := range []struct {
		name                string
		old                 net.Conn
		needsLogin, canDial bool
	}{
		{"a socket", bare, false, true},
		{"a login with a socket", bare, true, true},
		{"a wrapped socket", wrapped, false, true},
		{"a login with a wrapper that may encrypt", wrapped, true, false},
		{"no TCP", pipe, false, false},
	} {
		dial := dialDirectly(tc.old, tc.needsLogin)
		if canDial := dial != nil; canDial != tc.canDial {
			t.Errorf("%s: can dial: %t", tc.name, canDial)
		}
		if dial != nil {
			testenv.MustGet[net.Conn](t)(dial(t.Context(), "tcp", addressOf(tc.old))).Close()
		}
	}
}
