// Package worker is the protocol between the bench and its worker processes, which run clients.
//
// A worker prints a control URL. When the bench connects to that URL, the worker begins its work. On this connection,
// the bench sends each [Order] as a line. The worker answers with a [Report], which is a line of JSON.
package worker

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// Order is a command to a worker.
type Order string

// The orders. The worker answers each with a report.
const (
	Query Order = "report" // only report
	Reset Order = "reset"  // forget the measured times, and measure from now on
	Stop  Order = "stop"   // end the work, and wait for operations in progress
)

// The subjects and sizes that workers use.
const (
	FlowSubject    = "bench.flow"
	FlowSize       = 128 // payload size of a message, in bytes
	ServiceSubject = "bench.service"
	RequestSize    = 16
)

// The roles of a client that publishes.
const (
	Publish       = "publish" // messages of FlowSize
	PublishSmall  = "publish-small"
	PublishLarge  = "publish-large"
	PublishHeader = "publish-header" // messages of FlowSize with a header
)

// Store is the role of a client that stores messages of FlowSize at StoreSubject, without waiting for each ack.
const (
	Store        = "store"
	StoreSubject = "bench.stored"
)

// The header of a message in the role PublishHeader.
const (
	HeaderKey   = "Trace-Id"
	HeaderValue = "0123456789abcdef"
)

// PublishSize returns the payload size in a role, in bytes.
func PublishSize(role string) int {
	switch role {
	case PublishSmall:
		return 16
	case PublishLarge:
		return 1 << 10
	}
	return FlowSize
}

// Payload returns a payload of this size. It has only lowercase letters, which have no special meaning in any protocol.
func Payload(size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = 'a' + byte(i%26)
	}
	return b
}

// Report has the counts of a worker.
type Report struct {
	Ops     int64   `json:"ops"`     // messages received or published, or requests answered
	Mallocs uint64  `json:"mallocs"` // objects allocated since the start
	P50     float64 `json:"p50_us"`  // latency of the requests since the last reset; 0 if there were none
	P99     float64 `json:"p99_us"`
	Err     string  `json:"error"` // the error that ended the work

	// The other fields are for a worker with thousands of clients. Connected is the number of clients that have connected
	// since the start, or reconnected since the last reset. Half, Most and All are the times until half, 99 % and all of
	// the clients had connected, in microseconds. 0 means that fewer have connected so far.
	Connected int     `json:"back"`
	Half      float64 `json:"half_us"`
	Most      float64 `json:"most_us"`
	All       float64 `json:"all_us"`
}

// Listen listens for the bench's control connection.
func Listen() (net.Listener, error) { return net.Listen("tcp", "127.0.0.1:0") }

// Announce prints the control URL.
func Announce(l net.Listener, out io.Writer) error {
	_, err := fmt.Fprintf(out, "control://%s\n", l.Addr())
	return err
}

// Serve waits for the bench, calls begin, and answers orders until the bench closes the connection.
func Serve(l net.Listener, begin func(), answer func(Order) Report) error {
	nc, err := l.Accept()
	if err != nil {
		return err
	}
	defer nc.Close()
	begin()
	lines := bufio.NewScanner(nc)
	for lines.Scan() {
		if err := json.NewEncoder(nc).Encode(answer(Order(lines.Text()))); err != nil {
			return err
		}
	}
	return lines.Err()
}

// Control is the bench's connection to a worker. Its methods may be called concurrently.
type Control struct {
	timeout time.Duration // fixed after Dial

	mu sync.Mutex

	// Guarded by mu.
	nc    net.Conn
	lines *bufio.Scanner
}

// Dial connects to a worker, which then begins its work. timeout limits this call, and later the wait for each report.
func Dial(ctx context.Context, addr string, timeout time.Duration) (*Control, error) {
	nc, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("control: %w", err)
	}
	return &Control{timeout: timeout, nc: nc, lines: bufio.NewScanner(nc)}, nil
}

// Ask sends an order and returns the report.
func (c *Control) Ask(o Order) (r Report, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.nc.SetDeadline(time.Now().Add(c.timeout)); err != nil {
		return r, err
	}
	if _, err := io.WriteString(c.nc, string(o)+"\n"); err != nil {
		return r, fmt.Errorf("control: %w", err)
	}
	if !c.lines.Scan() {
		return r, fmt.Errorf("control: no answer: %w", errors.Join(c.lines.Err(), errors.New("the client ended")))
	}
	if err := json.Unmarshal(c.lines.Bytes(), &r); err != nil {
		return r, fmt.Errorf("control: %w", err)
	}
	if r.Err != "" {
		return r, fmt.Errorf("the client failed: %s", r.Err)
	}
	return r, nil
}

// Close closes the connection, which ends the worker.
func (c *Control) Close() { _ = c.nc.Close() }
