package transport

import "testing"

// The socket has accepted a part of the data that nats.go wrote. The messages that the server cannot have are published
// on the next connection, also the one that was cut.
func TestUnsent(t *testing.T) {
	const first, ping, second, third = "PUB a 5\r\nPUB x\r\n", "PING\r\n", "HPUB b 12 13\r\nNATS/1.0\r\n\r\nx\r\n", "PUB c r 0\r\n\r\n"
	const all = first + ping + second + "SUB d  1\r\n" + third
	for taken, want := range map[int]string{
		0:                          first + second + third,
		1:                          first + second + third,
		len(first):                 second + third,
		len(first) + 3:             second + third,
		len(first) + len(ping) + 1: second + third,
		len(all) - 1:               third,
		len(all):                   "",
	} {
		c := &Conn{}
		c.out.held.data = []byte(all)
		c.out.held.dropSentLocked(taken / 2)
		c.out.held.dropSentLocked(taken - taken/2)
		if got := string(c.out.held.data); got != all[taken:] {
			t.Errorf("after %d bytes %q is held", taken, got)
		}
		if got := string(c.unsent()); got != want {
			t.Errorf("after %d bytes %q is unsent, want %q", taken, got, want)
		}
		next := &Conn{out: writer{previous: c}}
		next.out.held.data = []byte(third)
		if got := string(next.unsent()); got != want+third {
			t.Errorf("on the next connection %q is unsent", got)
		}
	}
}
