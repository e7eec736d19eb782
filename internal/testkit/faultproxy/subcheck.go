package faultproxy

//vigil:pure

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"time"

	"vigil/internal/protocol/wire"
)

// This file finds out whether the broker has accepted a SUB. The protocol has no answer for an accepted SUB,
// and the -ERR for a limit does not name the refused one. So the proxy adds a PING after each SUB: a refusal
// arrives before its PONG. The proxy removes this PONG, so the client sees no difference. A
// connection's first pull request to a consumer is checked in the same way.

// addPings returns data with a PING after each operation that must be checked. ops are the operations
// that end in data.
func addPings(data []byte, ops []operation) []byte {
	var out []byte
	copied := 0
	for i := range ops {
		if ops[i].isChecked {
			out = append(out, data[copied:ops[i].end]...)
			out = append(out, wire.PingLine...)
			copied = ops[i].end
		}
	}
	if out == nil {
		return data
	}
	return append(out, data[copied:]...)
}

// pingQueue has the PINGs of one connection that the broker has not answered yet, the oldest first. An
// element is the subscription that the PING checks, or nil for a PING of the client.
type pingQueue []*subscription

// checksSub reports whether the answer to a SUB is outstanding.
func (q *pingQueue) checksSub() bool {
	return slices.ContainsFunc(*q, func(checked *subscription) bool { return checked != nil })
}

// answer handles an operation of the broker. It reports whether op is the PONG for an added PING.
func (q *pingQueue) answer(now time.Time, op *operation) (isAdded bool) {
	if len(*q) == 0 {
		return false
	}
	checked := (*q)[0]
	if op.kind == wire.Pong {
		*q = (*q)[1:]
	}
	switch {
	case checked == nil:
	case op.kind == wire.Pong:
		checked.accepted = now
		return true
	case op.kind == wire.Err && checked.isRefusedBy(op.arg):
		checked.refusal = op.arg
	}
	return false
}

// isRefusedBy reports whether the argument of an -ERR refuses s. The -ERR must have arrived before the PONG
// that checks s.
func (s *subscription) isRefusedBy(arg string) bool {
	if s.isPull {
		return strings.Contains(arg, "Permissions Violation for Publish to "+strconv.Quote(s.subject))
	}
	return refusesSub(arg)
}

// refusals are the texts with which nats-server and Vigil's broker refuse a SUB, in lower case.
var refusals = []string{"permissions violation for subscription", "maximum subscriptions exceeded", "invalid subject"}

// refusesSub reports whether the argument of an -ERR refuses the last SUB.
func refusesSub(arg string) bool {
	if _, isOlder := removedSID(arg); isOlder {
		return false
	}
	text := strings.ToLower(strings.TrimLeft(arg, "' "))
	return slices.ContainsFunc(refusals, func(refusal string) bool { return strings.HasPrefix(text, refusal) })
}

// removedSID returns the sid in the argument of an -ERR with which the broker removes a subscription after
// a change of the permissions.
func removedSID(arg string) (sid string, ok bool) {
	_, rest, _ := strings.Cut(arg, " (sid ")
	sid, err := strconv.Unquote(strings.TrimRight(rest, ")'"))
	return sid, err == nil
}

// pongFilter removes the PONGs for added PINGs from the broker's data. It has a tap of its own, because it
// gets the data before any fault can hold it back.
type pongFilter struct {
	tap     tap
	held    []byte // the end of the last data, which may be the beginning of a PONG
	inOther bool   // the last data ended inside another operation
}

// remove returns data without some PONGs. ops must be the result of f.tap.feed(data). isAdded has an
// element for each of them, which is set if the operation must be removed.
func (f *pongFilter) remove(data []byte, ops []operation, isAdded []bool) []byte {
	offset := len(f.held)
	if offset > 0 {
		data = slices.Concat(f.held, data)
	}
	var out []byte
	copied := 0
	for i := range ops {
		end := offset + ops[i].end
		if isAdded[i] && bytes.HasSuffix(data[:end], []byte(wire.PongLine)) {
			out = append(out, data[copied:end-len(wire.PongLine)]...)
			copied = end
		}
	}
	unfinished := data // the beginning of the next operation, unless inOther is set
	if len(ops) > 0 {
		unfinished = data[offset+ops[len(ops)-1].end:]
		f.inOther = false
	}
	f.inOther = f.inOther || f.tap.broken || !bytes.HasPrefix([]byte(wire.PongLine), unfinished)
	f.held = nil
	if !f.inOther {
		f.held = bytes.Clone(unfinished)
	}
	rest := data[copied : len(data)-len(f.held)]
	if out == nil {
		return rest
	}
	return append(out, rest...)
}
