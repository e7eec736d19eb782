package lesson

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"vigil/internal/lab/fault"
)

// KeepAlive tests TCP's own keep-alive with four peers. The first is alive, the second has rebooted,
// and the third is unreachable. The fourth is unreachable, too, and data to it is unacknowledged. The
// lesson does not mention this last case, in which keep-alive sends no probes. Each peer has its own
// virtual host. Zero fields have defaults.
type KeepAlive struct {
	// Idle is the silence after which the kernel sends the first probe, 2 s by default. Interval is
	// the time between two probes, 1 s by default. Both are in whole seconds, like TCP_KEEPIDLE and
	// TCP_KEEPINTVL.
	Idle, Interval time.Duration
	// Count is the number of probes, TCP_KEEPCNT. 0 means 3.
	Count int
}

func (k KeepAlive) withDefaults() KeepAlive {
	if k.Idle == 0 {
		k.Idle = 2 * time.Second
	}
	if k.Interval == 0 {
		k.Interval = time.Second
	}
	if k.Count == 0 {
		k.Count = 3
	}
	return k
}

// The limits of Linux for keep-alive settings.
const (
	maxKeepSeconds = 32767
	maxKeepCount   = 127
)

// Validate returns an error if the kernel would not accept k.
func (k KeepAlive) Validate() error {
	k = k.withDefaults()
	for what, d := range map[string]time.Duration{"idle": k.Idle, "interval": k.Interval} {
		if d < time.Second || d > maxKeepSeconds*time.Second || d%time.Second != 0 {
			return fmt.Errorf("lesson: keep-alive: %s %v: want whole seconds, 1s to %ds", what, d, maxKeepSeconds)
		}
	}
	if k.Count < 1 || k.Count > maxKeepCount {
		return fmt.Errorf("lesson: keep-alive: count %d: want 1 to %d", k.Count, maxKeepCount)
	}
	return nil
}

// Bound returns how long after the last segment keep-alive closes the connection to an unreachable
// peer.
func (k KeepAlive) Bound() time.Duration {
	k = k.withDefaults()
	return k.Idle + time.Duration(k.Count)*k.Interval
}

// Length returns how long Run takes.
func (k KeepAlive) Length() time.Duration { return k.Bound() + keepMargin }

// keepMargin is how long Run continues after Bound.
const keepMargin = 2 * time.Second

// Retransmission is how long Linux retransmits unacknowledged data before it closes the connection, with
// the default tcp_retries2 of 15. The first wait is 200 ms (RTO_MIN). Each wait is twice as long as the
// previous one, up to 120 s.
const Retransmission = 924600 * time.Millisecond

// KeepAliveCase is the result for one peer.
type KeepAliveCase struct {
	Case string `json:"case"`
	// Result is the error of a pending read. It is empty if the read was still waiting at the end.
	// AfterMS is the time from the last received segment to the error.
	Result  string   `json:"result"`
	AfterMS *float64 `json:"after_ms"`
	// ComputedMS is that time as computed from the settings; null if there should be no error.
	ComputedMS *float64 `json:"computed_ms"`
	// Sent and Received are the numbers of segments since the fault. A probe and its acknowledgement
	// are one segment each.
	Sent     int `json:"segments_sent"`
	Received int `json:"segments_received"`

	want error // the expected error of the read
}

// KeepAliveFindings has the results of KeepAlive.Run.
type KeepAliveFindings struct {
	// KeepAlive has the settings of the run.
	KeepAlive
	Cases []KeepAliveCase
	// System has the kernel's defaults, for programs that only enable keep-alive.
	System KeepAlive
}

// Run runs the cases concurrently. This process must have been started by fault.RunIsolated.
func (k KeepAlive) Run(ctx context.Context) (found KeepAliveFindings, err error) {
	k = k.withDefaults()
	if err := k.Validate(); err != nil {
		return found, err
	}
	bound := ms(k.Bound())
	unacknowledged := error(nil) // normally the run ends before the kernel stops retransmitting
	if k.Length() > Retransmission {
		unacknowledged = syscall.ETIMEDOUT
	}
	cases := []struct {
		KeepAliveCase
		inject func(*companion, net.Conn) error
	}{
		{KeepAliveCase{Case: "the peer is well"}, func(*companion, net.Conn) error { return nil }},
		{KeepAliveCase{Case: "the peer has rebooted", ComputedMS: new(ms(k.Idle)), want: syscall.ECONNRESET},
			func(c *companion, _ net.Conn) error { return c.host.Reboot() }},
		{KeepAliveCase{Case: "the peer cannot be reached", ComputedMS: &bound, want: syscall.ETIMEDOUT},
			func(c *companion, _ net.Conn) error { return c.host.Drop(fault.Both) }},
		{KeepAliveCase{Case: "the same, and something is unacknowledged", ComputedMS: new(ms(Retransmission)), want: unacknowledged},
			func(c *companion, conn net.Conn) error {
				if err := c.host.Drop(fault.Both); err != nil {
					return err
				}
				_, err := conn.Write([]byte("x"))
				return err
			}},
	}
	found = KeepAliveFindings{KeepAlive: k, Cases: make([]KeepAliveCase, len(cases))}
	if found.System, err = systemKeepAlive(); err != nil {
		return found, err
	}
	err = withCompanions(ctx, len(cases), func(c *companion) (err error) {
		found.Cases[c.index], err = k.watch(ctx, c, cases[c.index].KeepAliveCase, cases[c.index].inject)
		return err
	})
	if err != nil {
		return found, fmt.Errorf("lesson: keep-alive: %w", err)
	}
	return found, nil
}

// watch runs one case: it connects to a companion, causes the fault with inject, and waits for the result
// of a read.
func (k KeepAlive) watch(ctx context.Context, c *companion, result KeepAliveCase, inject func(*companion, net.Conn) error) (KeepAliveCase, error) {
	dialer := net.Dialer{Timeout: dialTimeout, KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: k.Idle, Interval: k.Interval, Count: k.Count}}
	conn, err := dialer.DialContext(ctx, "tcp", c.address)
	if err != nil {
		return result, err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	if actual, err := readKeepAlive(conn); err != nil {
		return result, err
	} else if actual != k {
		return result, fmt.Errorf("the kernel reports the keep-alive settings %+v, want %+v", actual, k)
	}
	// The time until the first probe begins with the last received segment. So exchange data now.
	if err := echo(conn, []byte("hello")); err != nil {
		return result, err
	}
	last := time.Now()
	before, err := countSegments(conn)
	if err != nil {
		return result, err
	}
	if err := inject(c, conn); err != nil {
		return result, err
	}
	if err := conn.SetReadDeadline(last.Add(k.Length())); err != nil {
		return result, err
	}
	_, err = conn.Read(make([]byte, 1))
	after := time.Since(last)
	if ctx.Err() != nil {
		return result, ctx.Err()
	}
	// The counters can still be read after the end of the connection.
	if now, err := countSegments(conn); err == nil {
		result.Sent, result.Received = now.sent-before.sent, now.received-before.received
	}
	switch {
	case err == nil:
		return result, errors.New("data arrived although nothing was sent")
	case errors.Is(err, os.ErrDeadlineExceeded):
	default:
		result.AfterMS = new(ms(after))
		result.Result = errorText(err)
	}
	return result, nil
}

// errorText returns the system's text for a socket error, such as "connection reset by peer".
func errorText(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	return err.Error()
}

// echo sends data to a companion and waits until it has come back.
func echo(conn net.Conn, data []byte) error {
	if err := conn.SetDeadline(time.Now().Add(dialTimeout)); err != nil {
		return err
	}
	if _, err := conn.Write(data); err != nil {
		return err
	}
	for remaining := len(data); remaining > 0; {
		n, err := conn.Read(make([]byte, remaining))
		if err != nil {
			return err
		}
		remaining -= n
	}
	return conn.SetDeadline(time.Time{})
}

// segmentCounts has the segment counters of a connection.
type segmentCounts struct{ sent, received int }

// Verdict returns an error if a case did not end as TCP specifies.
func (f KeepAliveFindings) Verdict() error {
	for _, c := range f.Cases {
		want := ""
		if c.want != nil {
			want = errorText(c.want)
		}
		switch {
		case c.Result != want:
			return fmt.Errorf("lesson: keep-alive: %s: the read returned %q, want %q", c.Case, c.Result, want)
		case c.AfterMS != nil && *c.AfterMS < *c.ComputedMS-ms(keepSlack):
			return fmt.Errorf("lesson: keep-alive: %s: after %.0f ms, earlier than the computed %.0f ms", c.Case, *c.AfterMS, *c.ComputedMS)
		case c.want == nil && c.ComputedMS == nil && c.Received == 0:
			return fmt.Errorf("lesson: keep-alive: %s: no probe was acknowledged", c.Case)
		}
	}
	return nil
}

// keepSlack is how much earlier than computed a read may return. Kernel timers are not exact, and we read
// the clock shortly after the last segment has arrived.
const keepSlack = 50 * time.Millisecond
