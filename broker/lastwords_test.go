package broker

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"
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
	for i := range maxDrained/len(more) - 1 {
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

// The write deadline applies only while output is queued. A later message that need not
// wait is written.
func TestWriteDeadlineEndsWithTheBacklog(t *testing.T) {
	t.Parallel()
	// On a busy machine, a client that reads may still miss a short deadline. A longer
	// one then shows the result.
	for deadline := 500 * time.Millisecond; !takesBacklog(t, deadline); deadline *= 4 {
		if deadline > testPatience {
			t.Fatal("a client that reads is closed for the deadline")
		}
	}
}

// takesBacklog makes a client read queued output, and after the deadline another message.
// It returns false if the client is closed while it reads the queued output.
func takesBacklog(t *testing.T, deadline time.Duration) bool {
	const size, messages = 100_000, 200
	b := startTest(t, Config{WriteDeadline: deadline})
	sub, pub := rawConn(t, b), rawConn(t, b)
	rawFlush(t, sub, "SUB a 1\r\n")
	waits := b.clientOf(sub)
	published := make(chan error, 1)
	go func() { // ends when everything is published; the test waits for it
		var err error
		for i := 0; i < messages && err == nil; i++ {
			_, err = fmt.Fprintf(pub, "PUB a %d\r\n%08d%s\r\n", size, i, strings.Repeat("x", size-8))
		}
		published <- err
	}()
	// The client reads nothing before output is queued.
	await(t, "a backlog", func() bool { return waits.out.pendingBytes() > 0 || b.clientOf(sub) == nil })
	reading := readNumbered(sub, size, messages, func() {})
	if err := <-published; err != nil {
		t.Fatal(err)
	}
	if reading != nil {
		awaitCount(t, b, 1)
		if waits.reason != slowDeadline {
			t.Fatalf("%v; the client is closed: %q", reading, waits.reason)
		}
		return false
	}
	await(t, "the end of the backlog", func() bool {
		waits.out.mu.Lock()
		defer waits.out.mu.Unlock()
		return !waits.out.writing
	})
	<-time.After(deadline + deadline/4)
	rawFlush(t, pub, "PUB a 1\r\nx\r\n")
	if err := readUntil(sub, "MSG a 1 1\r\nx\r\n"); err != nil {
		t.Errorf("a message after the deadline of the backlog: %v; the client is closed: %q", err, waits.reason)
	}
	return true
}

// await waits until holds returns true.
func await(t *testing.T, what string, holds func() bool) {
	t.Helper()
	deadline := time.After(testPatience)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for !holds() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("not seen: %s", what)
		}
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
