package subscriber_test

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"vigil/internal/protocol/jsapi"
)

// route loses, delays or changes single messages of a connection that works, as a cluster can.
type route struct {
	mu     sync.Mutex
	faults []routeFault
	edit   func(answer []byte) []byte // must keep the length; may be nil
	// rewrite changes the data of a message without headers. It may be nil.
	rewrite func(data []byte) []byte
	large   int // the number of answers to STREAM.MSG.GET above largeSize
}

// routeFault delays one delivery. The delay never drops it.
type routeFault struct {
	after int // the number of deliveries that pass before it
	delay time.Duration
}

func (r *route) delayOne(after int, delay time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.faults = append(r.faults, routeFault{after, delay})
}

func (r *route) faultsLeft() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.faults)
}

func (r *route) setEdit(edit func([]byte) []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.edit = edit
}

func (r *route) setRewrite(rewrite func([]byte) []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rewrite = rewrite
}

func (r *route) largeAnswers() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.large
}

// rewritten returns an operation after rewrite.
func (r *route) rewritten(op []byte) []byte {
	r.mu.Lock()
	rewrite := r.rewrite
	r.mu.Unlock()
	if rewrite == nil || !bytes.HasPrefix(op, []byte("MSG ")) {
		return op
	}
	line, rest, _ := bytes.Cut(op, []byte("\r\n"))
	data := rewrite(bytes.TrimSuffix(rest, []byte("\r\n")))
	return fmt.Appendf(nil, "%s %d\r\n%s\r\n", line[:bytes.LastIndexByte(line, ' ')], len(data), data)
}

// pass edits a message, and returns its delay.
func (r *route) pass(reply, message []byte) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.edit != nil {
		copy(message, r.edit(message))
	}
	if len(message) > largeSize && bytes.Contains(message[:200], []byte("stream_msg_get_response")) {
		r.large++
	}
	d, isDelivery := jsapi.ParseDelivery(reply)
	if !isDelivery || len(r.faults) == 0 {
		return 0
	}
	fault := &r.faults[0]
	fault.after--
	if fault.after >= 0 {
		return 0
	}
	r.faults = r.faults[1:]
	if d.ConsumerSeq == 1 { // a late one looks like a reset of the consumer
		return never
	}
	return fault.delay
}

// routedConn reads through a route. A late message arrives with the next data after its time.
type routedConn struct {
	net.Conn
	route   *route
	in, out []byte
	late    []lateMessage
}

type lateMessage struct {
	data  []byte
	dueAt time.Time
}

func (c *routedConn) Read(b []byte) (int, error) {
	for len(c.out) == 0 {
		n, err := c.Conn.Read(b)
		if err != nil {
			return 0, err
		}
		c.in = append(c.in, b[:n]...)
		c.passComplete()
		for len(c.late) > 0 && time.Now().After(c.late[0].dueAt) {
			c.out = append(c.out, c.late[0].data...)
			c.late = c.late[1:]
		}
	}
	n := copy(b, c.out)
	c.out = c.out[n:]
	return n, nil
}

// passComplete moves the complete operations from in to out.
func (c *routedConn) passComplete() {
	for {
		end := bytes.IndexByte(c.in, '\n') + 1
		if end == 0 {
			return
		}
		var reply []byte
		if fields := bytes.Fields(c.in[:end]); bytes.HasSuffix(fields[0], []byte("MSG")) {
			size, _ := strconv.Atoi(string(fields[len(fields)-1]))
			end += size + len("\r\n")
			reply = fields[3]
		}
		if end > len(c.in) {
			return
		}
		switch delay := c.route.pass(reply, c.in[:end]); delay {
		case 0:
			c.out = append(c.out, c.route.rewritten(c.in[:end])...)
		case never:
		default:
			c.late = append(c.late, lateMessage{slices.Clone(c.in[:end]), time.Now().Add(delay)})
		}
		c.in = c.in[end:]
	}
}
