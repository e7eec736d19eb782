package lab

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"vigil/internal/protocol/wire"
)

// Subject is the subject of the feed's numbered messages.
const Subject = "lab.numbers"

// Feed publishes numbered messages to one broker, one every Interval. While the feed is not connected, it skips the
// numbers of the messages that are due. With Stored, it publishes these messages later.
type Feed struct {
	// Fixed after construction.
	Addr     string
	Security Security // for brokers that require a login and TLS
	Interval time.Duration
	// Size is the minimum size of a message in bytes.
	Size int
	// Stored is set if a JetStream stream stores the messages. Then a message counts when the stream has acknowledged
	// it. Until then, the feed publishes it again every second, as publishers to streams do.
	Stored bool

	brokerConn
	sending sync.Mutex // held while a message is written

	// Guarded by mu. published[n] is message number n.
	published      []publication
	confirmedBelow int  // all messages with a lower number are confirmed
	quiet          bool // publish nothing
}

// publication is a message of the feed. It is confirmed when the broker has answered the PING after the message, or when
// the stream has acknowledged the message.
type publication struct {
	at        time.Time // when the message was due
	confirmed bool
	sent      time.Time // when the message was last sent; only for a stream
}

// ackTimeout is how long the feed waits for a stream's acknowledgement before it publishes a message again.
const ackTimeout = time.Second

// Number is the number of a message that a broker confirmed.
type Number struct {
	N  int
	At time.Time // when the message was published first
}

// Run publishes until ctx ends.
func (f *Feed) Run(ctx context.Context) {
	defer f.Close()
	// Disconnect ends a write that blocks because the socket's buffer is full.
	stop := context.AfterFunc(ctx, f.Disconnect)
	defer stop()
	ticker := time.NewTicker(f.Interval)
	defer ticker.Stop()
	last := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			// On a busy machine the ticker drops ticks. The loop publishes the missing messages, so the rate stays the same.
			for ; time.Since(last) >= f.Interval; last = last.Add(f.Interval) {
				if !f.isQuiet() {
					f.publish()
				}
			}
			if f.Stored {
				f.resendUnacked()
			}
		}
	}
}

// SetQuiet stops publishing, or continues it.
func (f *Feed) SetQuiet(quiet bool) { f.mu.Lock(); f.quiet = quiet; f.mu.Unlock() }
func (f *Feed) isQuiet() bool       { f.mu.Lock(); defer f.mu.Unlock(); return f.quiet }

// Flood publishes the given number of bytes without a pause, in messages of this size.
func (f *Feed) Flood(bytes, size int) {
	for ; bytes > 0; bytes -= size {
		f.send(size)
	}
}

// publish publishes the next message.
func (f *Feed) publish() { f.send(f.Size) }

// send publishes the next message with this size.
func (f *Feed) send(size int) {
	f.sending.Lock()
	defer f.sending.Unlock()
	now := time.Now()
	f.mu.Lock()
	n := len(f.published)
	f.published = append(f.published, publication{at: now, sent: now})
	s := f.current
	f.mu.Unlock()
	msg := f.pub(n, size)
	if !f.Stored {
		msg = append(msg, wire.PingLine...)
	}
	_ = f.write(s, msg) // Failure returns the error
}

// pub returns the PUB operation of message n.
func (f *Feed) pub(n, size int) []byte {
	reply := ""
	if f.Stored {
		reply = ackPrefix + strconv.Itoa(n)
	}
	return wire.AppendPub(nil, Subject, reply, AppendNumber(nil, n, size))
}

// resendUnacked publishes the messages again that the stream has not acknowledged within ackTimeout.
func (f *Feed) resendUnacked() {
	f.sending.Lock()
	defer f.sending.Unlock()
	if s := f.currentConn(); s != nil {
		_ = f.write(s, f.takeUnacked(time.Now()))
	}
}

// takeUnacked returns the PUB operations of the messages that must be sent again, and records that they are sent now.
func (f *Feed) takeUnacked(now time.Time) (msgs []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.confirmedBelow < len(f.published) && f.published[f.confirmedBelow].confirmed {
		f.confirmedBelow++
	}
	for n := f.confirmedBelow; n < len(f.published); n++ {
		if p := &f.published[n]; !p.confirmed && now.Sub(p.sent) > ackTimeout {
			p.sent = now
			msgs = append(msgs, f.pub(n, f.Size)...)
		}
	}
	return msgs
}

// Connect connects to the broker.
func (f *Feed) Connect(ctx context.Context) error {
	subscribe := ""
	if f.Stored {
		subscribe = string(wire.AppendSub(nil, ackPrefix+"*", "", "1"))
	}
	err := f.connect(ctx, f.Security, f.Addr, subscribe, func() func(*wire.Op) { return f.ackHandler(len(f.published)) })
	if err != nil {
		return fmt.Errorf("lab: feed: %w", err)
	}
	return nil
}

// ackPrefix is the beginning of the reply subject for a stream's acknowledgement. The message's number follows.
const ackPrefix = "_INBOX.lab-feed."

// ackHandler returns a function that handles PONGs and acknowledgements. next is the number of the first message on the
// connection. Each PONG confirms one message, in order. The subject of an acknowledgement has the message's number.
func (f *Feed) ackHandler(next int) func(*wire.Op) {
	return func(op *wire.Op) {
		n := next
		switch {
		case op.Kind == wire.Pong && !f.Stored:
			next++
		case op.Kind == wire.Msg && bytes.Contains(op.Payload(), []byte(`"seq"`)) && !bytes.Contains(op.Payload(), []byte(`"error"`)):
			n, _ = strconv.Atoi(strings.TrimPrefix(string(op.Subject), ackPrefix))
		default:
			return
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		if n < len(f.published) {
			f.published[n].confirmed = true
		}
	}
}

// Taken returns the numbers of the confirmed messages, in order.
func (f *Feed) Taken() []Number {
	f.mu.Lock()
	defer f.mu.Unlock()
	var all []Number
	for n, p := range f.published {
		if p.confirmed {
			all = append(all, Number{n, p.at})
		}
	}
	return all
}
