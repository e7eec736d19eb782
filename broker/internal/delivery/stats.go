package delivery

import "sync/atomic"

// clientStats counts the messages of one client, and the bytes of their headers and payloads. The
// counters are updated once per batch, so they lack the messages of the batches in progress. They
// may be read at any time.
type clientStats struct {
	inMsgs, inBytes   atomic.Int64 // published by the client
	outMsgs, outBytes atomic.Int64 // sent to the client, or queued for it
	// stalls counts the batches after which the client had to wait for slow subscribers.
	stalls atomic.Int64
}

// tally counts the messages of a batch, and their bytes.
type tally struct{ messages, bytes int64 }

// addMessage counts a message. content is its wire.Op.Content, which ends with CRLF.
func (t *tally) addMessage(content []byte) {
	t.messages++
	t.bytes += int64(len(content) - len("\r\n"))
}

// moveTo adds the tally to counters and resets it.
func (t *tally) moveTo(messages, bytes *atomic.Int64) {
	if t.messages > 0 {
		messages.Add(t.messages)
		bytes.Add(t.bytes)
		*t = tally{}
	}
}

// Traffic is a copy of a client's clientStats, or the sum for several clients.
type Traffic struct {
	InMsgs, OutMsgs, InBytes, OutBytes, Stalls int64
}

func (t *Traffic) Add(u Traffic) {
	t.InMsgs += u.InMsgs
	t.OutMsgs += u.OutMsgs
	t.InBytes += u.InBytes
	t.OutBytes += u.OutBytes
	t.Stalls += u.Stalls
}

// Traffic returns the client's counters.
func (c *Endpoint) Traffic() Traffic {
	s := &c.stats
	return Traffic{s.inMsgs.Load(), s.outMsgs.Load(), s.inBytes.Load(), s.outBytes.Load(), s.stalls.Load()}
}
