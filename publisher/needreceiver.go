package publisher

import (
	"bytes"
	"cmp"
	"errors"
	"strconv"
	"strings"
	"sync"
	"time"

	"vigil/internal/base/fifo"
	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/wire"
)

// ErrNoReceiver: there was no subscriber to the subject of a message, and no stream holds it.
var ErrNoReceiver = errors.New("there is no subscriber to the subject")

var errNeedReceiverWithConfirmed = errors.New("publisher: config: NeedReceiver does not work with Confirmed, because it sends no " +
	"message again; to keep each message until a stream has it, remove both, and call StoreAsync in place of Publish")

const (
	receiverMark   = '+'                    // follows the prefix of the reply subjects, like asyncMark
	recentOverhead = 128                    // the memory of a recentMsg in addition to its bytes
	reportInterval = 200 * time.Millisecond // how long failures are collected for one EventNoReceiver
)

// receiverCheck is for Config.NeedReceiver. It gives each message a reply subject with a number. The server sends "no
// responders" there, and a stream its refusal.
type receiverCheck struct {
	p *Publisher

	mu sync.Mutex

	// Guarded by mu.
	last    uint64           // number of the latest message
	recent  []recentMsg      // up to last; an answer does not name its message
	bytes   int              // memory of recent
	awaited map[uint64]error // the messages of PublishSync, and their failures
	unheard Event            // for the next report; Err is nil if there is nothing to report
	refused Event            // the same for refusals of streams
}

type recentMsg struct {
	subject      string
	size         int    // of subject and data
	header, data []byte // copies for Event.AtRisk; only with Config.KeepUnconfirmed
}

func (r *recentMsg) memory() int {
	return recentOverhead + len(r.subject) + len(r.header) + len(r.data)
}

func (r *recentMsg) message() Msg {
	m := Msg{Subject: r.subject, Data: r.data}
	if len(r.header) > 0 {
		m.Header, _, _ = wire.ParseHeader(r.header) // valid, because the message was sent
	}
	return m
}

// add returns the reply subject for m, and its number. With isSync, the caller must call takeFailure.
func (c *receiverCheck) add(m *Msg, isSync bool) (reply string, number uint64, err error) {
	prefix, err := c.p.replyPrefix()
	if err != nil {
		return "", 0, err
	}
	// Without the copy, each Publish would move its message to the heap, also without NeedReceiver.
	r := recentMsg{subject: strings.Clone(m.Subject), size: len(m.Subject) + len(m.Data)}
	if c.p.cfg.KeepUnconfirmed > 0 {
		r.data = bytes.Clone(m.Data)
		if len(m.Header) > 0 {
			r.header = wire.AppendHeader(nil, m.Header)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.recent) > 0 && c.bytes > max(c.p.cfg.KeepUnconfirmed, defaultKeep) {
		c.bytes -= c.recent[0].memory()
		c.recent = fifo.Drop(c.recent, 1)
	}
	c.last++
	c.recent, c.bytes = append(c.recent, r), c.bytes+r.memory()
	if isSync {
		c.awaited[c.last] = nil
	}
	var buf [64]byte
	return string(strconv.AppendUint(append(append(buf[:0], prefix...), receiverMark), c.last, 36)), c.last, nil
}

// takeFailure returns the failure of a message of PublishSync, as far as it has arrived.
func (c *receiverCheck) takeFailure(number uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer delete(c.awaited, number)
	return c.awaited[number]
}

// receive is called by the connection's reader. digits is the end of the reply subject.
func (c *receiverCheck) receive(digits []byte, op *wire.Op) {
	why, e := ErrNoReceiver, &c.unheard
	if ack, isFromStream := jsapi.ParseStored(op.Payload()); isFromStream && ack.Error != nil {
		why, e = ack.Error, &c.refused
	} else if len(op.Payload()) > 0 || answerOf(op, "").err == nil { // an ack, or a subscriber's reply
		return
	}
	number, _ := strconv.ParseUint(string(digits), 36, 64)
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, isAwaited := c.awaited[number]; isAwaited {
		c.awaited[number] = why
	}
	var m recentMsg
	if age := c.last - number; age < uint64(len(c.recent)) {
		m = c.recent[len(c.recent)-1-int(age)]
	}
	if e.Err == nil {
		*e = Event{Kind: EventNoReceiver, At: time.Now(), Err: why}
		time.AfterFunc(reportInterval, c.report)
	}
	e.Subject = cmp.Or(e.Subject, m.subject)
	e.Unconfirmed = e.Unconfirmed.Plus(Tally{Messages: 1, Bytes: int64(m.size)})
	if c.p.cfg.KeepUnconfirmed > 0 && m.subject != "" {
		e.AtRisk = append(e.AtRisk, m.message())
	}
}

// report emits the collected failures. c may be nil.
func (c *receiverCheck) report() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range []*Event{&c.unheard, &c.refused} {
		if e.Err != nil {
			c.p.client.Emit(*e)
			*e = Event{}
		}
	}
}
