package broker

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/closing"
)

// A client that causes a protocol error and continues to send can read the -ERR and then
// the end of the connection. The broker ends its output, but still reads. If it closed
// the socket at once, a RST could discard the -ERR, or make the client's writes fail
// first.
func TestErrorReachesWhoIsStillSending(t *testing.T) {
	lingerLong(t)
	b := startTest(t, Config{})
	conn, err := net.Dial("tcp", b.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(testPatience))
	if _, err := io.WriteString(conn, quietConnect+"ZZZ\r\n"); err != nil {
		t.Fatal(err)
	}
	more := strings.Repeat("PUB a 5\r\nhello\r\n", 50)
	for i := range closing.MaxDrained/len(more) - 1 {
		if _, err := io.WriteString(conn, more); err != nil {
			t.Fatalf("write %d after the mistake: %v", i, err)
		}
	}
	if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(conn)
	if want := "-ERR 'Unknown Protocol Operation'\r\n"; err != nil || !strings.HasSuffix(string(got), want) {
		t.Errorf("got %q (error %v), want %q and the end of the stream", got, err, want)
	}
}

// After a payload that is too large to skip, the broker does not wait for the client.
func TestLargePayloadClosesAtOnce(t *testing.T) {
	lingerLong(t)
	b := startTest(t, Config{})
	conn := rawConn(t, b)
	if _, err := io.WriteString(conn, "PUB a 4000000\r\n"); err != nil {
		t.Fatal(err)
	}
	awaitCount(t, b, 0)
	if err := readUntil(conn, closing.TextMaxPayload); err != nil {
		t.Error(err)
	}
}

// readUntil reads until text has arrived.
func readUntil(conn net.Conn, text string) error {
	_ = conn.SetReadDeadline(time.Now().Add(testPatience))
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
