//go:build slow

package login_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"

	"vigil/broker"
	"vigil/broker/login"
)

// A payload limit of 0 allows only empty messages.
func TestEmptyMessagesOnly(t *testing.T) {
	a := newAuthority(t, "x")
	bearer := a.user(newKey(t), a.account, func(u *jwt.UserClaims) { u.BearerToken, u.Limits.Payload = true, 0 })
	operator, err := login.NewOperator(a.accounts, a.operatorJWT)
	if err != nil {
		t.Fatal(err)
	}
	for name, url := range map[string]string{"vigil": start(t, broker.Config{Login: operator}).URL(), "nats-server": a.startStock()} {
		conn, err := net.Dial("tcp", strings.TrimPrefix(url, "nats://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(testTimeout))
		fmt.Fprintf(conn, "CONNECT {\"verbose\":false,\"jwt\":%q}\r\nSUB x 1\r\nPUB x 0\r\n\r\nPUB x 1\r\n1\r\n", bearer)
		received, _ := io.ReadAll(conn)
		received = bytes.ReplaceAll(received, []byte("PING\r\n"), nil) // on a slow machine
		if _, after, _ := strings.Cut(string(received), "\r\n"); after != "MSG x 1 0\r\n\r\n-ERR 'Maximum Payload Violation'\r\n" {
			t.Errorf("%s sends %q", name, after)
		}
	}
}
