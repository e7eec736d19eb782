package faultproxy

//vigil:pure

import (
	"slices"
	"time"

	"vigil/internal/protocol/subject"
	"vigil/internal/protocol/wire"
)

// messagesLimit is the maximum number of messages that are remembered. The oldest are dropped first.
const messagesLimit = 1 << 16

// messages are the messages that tests have sent with Publish, numbered from 1. It records which of them
// were sent to a client. It is guarded by Cluster.mu. The zero value has no messages.
type messages struct {
	list    []message
	dropped int // number of messages before list[0]
	// undelivered has the numbers of the messages that were sent to no client yet, in ascending order. Each
	// key in list has an entry, even if it is empty.
	undelivered map[messageKey][]int
	payloads    map[uint64]*payloadUse // by checksum
	// fromClients has the checksums of the payloads that clients have published, at most messagesLimit. A stream
	// can deliver such a message at any later time.
	fromClients map[uint64]bool
	lastPublish time.Time // when the last Publish returned
}

// messageKey is what the proxy recognizes a message by.
type messageKey struct {
	subject string
	sum     uint64 // of the payload
}

type message struct {
	messageKey
	delivered bool // it was sent to a client
}

// payloadUse has the messages with one payload, to recognize those whose subject the broker has mapped.
type payloadUse struct {
	subjects []string          // those of Publish, in the order of their first use
	mapped   map[string]string // the subject of Publish, by the subject at delivery
}

// add adds a message that is published to subj, and returns its number.
func (m *messages) add(subj string, data []byte) int {
	if m.list == nil || len(m.list) == messagesLimit {
		m.drop(len(m.list) / 4)
	}
	m.list = append(m.list, message{messageKey: messageKey{subj, sumOf(data)}})
	id := m.dropped + len(m.list)
	m.index(id)
	return id
}

// at returns the message with a number. It must not have been dropped.
func (m *messages) at(id int) *message { return &m.list[id-m.dropped-1] }

// index adds a message to the maps.
func (m *messages) index(id int) {
	msg := m.at(id)
	ids, isKnown := m.undelivered[msg.messageKey]
	if !msg.delivered {
		ids = append(ids, id)
	}
	m.undelivered[msg.messageKey] = ids
	if m.payloads[msg.sum] == nil {
		m.payloads[msg.sum] = new(payloadUse)
	}
	if !isKnown {
		use := m.payloads[msg.sum]
		use.subjects = append(use.subjects, msg.subject)
	}
}

// drop removes the oldest n messages, and makes new maps.
func (m *messages) drop(n int) {
	m.list = slices.Delete(m.list, 0, n)
	m.dropped += n
	m.undelivered = make(map[messageKey][]int)
	m.payloads = make(map[uint64]*payloadUse)
	for i := range m.list {
		m.index(m.dropped + 1 + i)
	}
}

// markDelivered records that a message is being sent to a client, and returns its number. If several
// messages have the same subject and payload, it chooses the oldest that was sent to no client yet. It
// returns 0 for other operations, and for messages that were not sent with Publish.
func (m *messages) markDelivered(d Direction, op *operation) int {
	if d == ToBroker {
		m.addFromClient(op)
		return 0
	}
	use := m.payloads[op.sum]
	if use == nil {
		return 0
	}
	key := messageKey{op.subject, op.sum}
	if _, isKnown := m.undelivered[key]; !isKnown {
		key.subject = m.subjectBeforeMapping(use, op)
	}
	ids := m.undelivered[key]
	if len(ids) == 0 {
		return 0
	}
	m.at(ids[0]).delivered = true
	m.undelivered[key] = ids[1:]
	return ids[0]
}

// addFromClient records the payload of op, if op publishes a message.
func (m *messages) addFromClient(op *operation) {
	isPublish := op.kind == wire.Pub || op.kind == wire.HPub
	if !isPublish || len(m.fromClients) == messagesLimit {
		return
	}
	if m.fromClients == nil {
		m.fromClients = make(map[uint64]bool)
	}
	m.fromClients[op.sum] = true
}

// mayBeFromClient reports whether a client may have published a payload. If fromClients is full, that is true
// of every payload.
func (m *messages) mayBeFromClient(sum uint64) bool {
	return m.fromClients[sum] || len(m.fromClients) == messagesLimit
}

// subjectBeforeMapping returns the subject under which Publish has sent the payload of op, or "" if op is
// not from Publish. Among several subjects, it chooses the newest one with an undelivered message.
func (m *messages) subjectBeforeMapping(use *payloadUse, op *operation) string {
	isStatus := op.kind == wire.HMsg && op.sum == sumOf(nil) // such as "no responders"
	if m.mayBeFromClient(op.sum) || isStatus {
		return ""
	}
	if subj, ok := use.mapped[op.subject]; ok {
		return subj
	}
	for _, subj := range slices.Backward(use.subjects) {
		if len(m.undelivered[messageKey{subj, op.sum}]) == 0 {
			continue
		}
		if use.mapped == nil {
			use.mapped = make(map[string]string)
		}
		use.mapped[op.subject] = subj
		return subj
	}
	return ""
}

// unmarkDelivered undoes markDelivered if the message could not be sent.
func (m *messages) unmarkDelivered(id int) {
	if id <= m.dropped {
		return
	}
	msg := m.at(id)
	msg.delivered = false
	ids := append(m.undelivered[msg.messageKey], id)
	slices.Sort(ids)
	m.undelivered[msg.messageKey] = ids
}

// published returns the numbers of the messages whose subject matches pattern.
func (m *messages) published(pattern string) (ids []int) {
	for i := range m.list {
		if subject.Match(pattern, m.list[i].subject) {
			ids = append(ids, m.dropped+1+i)
		}
	}
	return ids
}

// missed returns the numbers of the messages whose subject matches pattern, and that were sent to no
// client.
func (m *messages) missed(pattern string) (ids []int) {
	for _, id := range m.published(pattern) {
		if !m.at(id).delivered {
			ids = append(ids, id)
		}
	}
	return ids
}
