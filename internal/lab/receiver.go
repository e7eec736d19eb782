package lab

import (
	"context"
	"fmt"
	"strings"

	"vigil/internal/protocol/wire"
)

// publishPrefix is the beginning of the subjects to which clients publish. The name of the client follows.
const publishPrefix = "lab.from."

// Receiver receives the messages that clients publish, to find out which were lost.
type Receiver struct {
	Addr     string
	Security Security // for brokers that require a login and TLS
	brokerConn
	received map[string][]bool // guarded by mu: by client and message number
}

// maxNumber limits the message numbers, and so the memory for received.
const maxNumber = 1 << 22

// Connect connects and subscribes. The subscription is in effect when it returns.
func (r *Receiver) Connect(ctx context.Context) error {
	err := r.connect(ctx, r.Security, r.Addr, "SUB "+publishPrefix+"> 1\r\n", func() func(*wire.Op) { return r.handle })
	if err != nil {
		return fmt.Errorf("lab: receiver: %w", err)
	}
	return nil
}

func (r *Receiver) handle(op *wire.Op) {
	if op.Kind != wire.Msg {
		return
	}
	if n, ok := NumberIn(op.Payload()); ok && n < maxNumber {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.add(strings.TrimPrefix(string(op.Subject), publishPrefix), n)
	}
}

// add marks number n of a client as received. The caller must hold r.mu.
func (r *Receiver) add(name string, n int) {
	if r.received == nil {
		r.received = make(map[string][]bool)
	}
	numbers := r.received[name]
	for len(numbers) <= n {
		numbers = append(numbers, false)
	}
	numbers[n] = true
	r.received[name] = numbers
}

// Missing returns how many of a client's first n messages were never received. It returns an error if the receiver lost
// its connection, because then that is unknown.
func (r *Receiver) Missing(name string, n int) (int, error) {
	if err := r.Failure(); err != nil {
		return 0, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, received := range r.received[name][:min(n, len(r.received[name]))] {
		if received {
			n--
		}
	}
	return n, nil
}
