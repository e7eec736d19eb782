//go:build slow

package takeback_test

import (
	"bytes"
	"net"
	"regexp"
	"slices"
	"strconv"
	"sync"
)

// recordingDialer records the data that nats.go has passed to its sockets.
//
// nats.go discards its write buffer when it reads the end of a connection. No proxy or server can count these messages.
type recordingDialer struct {
	mu     sync.Mutex
	output bytes.Buffer // guarded by mu
}

func (d *recordingDialer) Dial(network, address string) (net.Conn, error) {
	nc, err := net.Dial(network, address)
	if err != nil {
		return nil, err
	}
	return recordedConn{nc, d}, nil
}

type recordedConn struct {
	net.Conn
	dialer *recordingDialer
}

// Write also records data that the socket refuses. The proxy may have caused that error, so it excuses no loss.
func (c recordedConn) Write(b []byte) (int, error) {
	c.dialer.mu.Lock()
	c.dialer.output.Write(b)
	c.dialer.mu.Unlock()
	return c.Conn.Write(b)
}

var pubLine = regexp.MustCompile(`PUB (\d+) `)

// discarded returns the numbers that nats.go has skipped: it has never written them, but has written a later one.
func (d *recordingDialer) discarded() (numbers []int) {
	d.mu.Lock()
	output := slices.Clone(d.output.Bytes())
	d.mu.Unlock()
	next := 0
	for _, match := range pubLine.FindAllSubmatch(output, -1) {
		written, _ := strconv.Atoi(string(match[1])) // the pattern allows only digits
		for n := next; n < written; n++ {
			numbers = append(numbers, n)
		}
		next = written + 1
	}
	return numbers
}
