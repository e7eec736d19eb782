//go:build slow

package loadtest

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"vigil/internal/testenv"
)

const quietConnect = "CONNECT {\"verbose\":false,\"pedantic\":false,\"headers\":true}\r\n"

// rawFlush sends text and a PING, and waits for the PONG.
func rawFlush(tb testing.TB, conn net.Conn, text string) {
	if _, err := io.WriteString(conn, text+"PING\r\n"); err != nil {
		tb.Fatal(err)
	}
	var got []byte
	one := make([]byte, 1)
	for !bytes.HasSuffix(got, []byte("PONG\r\n")) {
		if _, err := conn.Read(one); err != nil {
			tb.Fatal(err)
		}
		got = append(got, one[0])
	}
}

// readUntil reads until text has arrived.
func readUntil(conn net.Conn, text string) error {
	_ = conn.SetReadDeadline(time.Now().Add(testenv.Patience))
	var got []byte
	for buf := make([]byte, 4096); !bytes.Contains(got, []byte(text)); {
		n, err := conn.Read(buf)
		if err != nil {
			return fmt.Errorf("%w after %.300q", err, got)
		}
		got = append(got, buf[:n]...)
	}
	return nil
}
