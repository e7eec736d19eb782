package faultproxy

//vigil:pure

import (
	"slices"
	"time"

	"vigil/internal/subject"
	"vigil/internal/wire"
)

// messagesLimit is the maximum number of messages that are remembered. The oldest are dropped first.
const messagesLimit = 1 << 16

// messages are the messages that tests have sent with Publish, numbered from 1. It records which of them
// were sent to a client. It is guarded by Proxy.mu.
type messages struct {
	list  []message
	first int // number of list[0]
	// bySum has the numbers of the messages that were sent to no client yet. The key is the message's
	// checksum; messages with the same subject and payload share one.
	bySum       map[uint64][]int
	initialized bool      // the other fields are initialized, by the first add
	lastPublish time.Time // when the last Publish returned
}

type message struct {
	subject   string
	sum       uint64 // from sumOf
	delivered bool   // it was sent to a client
}

// add adds a message that is published to subj, and returns its number.
func (m *messages) add(subj string, data []byte) int {
	if !m.initialized {
		m.bySum, m.first, m.initialized = make(map[uint64][]int), 1, true
	}
	if len(m.list) == messagesLimit {
		m.drop(messagesLimit / 4)
	}
	sum := sumOf(subj, data)
	id := m.first + len(m.list)
	m.list = append(m.list, message{subject: subj, sum: sum})
	m.bySum[sum] = append(m.bySum[sum], id)
	return id
}

// drop removes the oldest n messages.
func (m *messages) drop(n int) {
	m.list = slices.Delete(m.list, 0, n)
	m.first += n
	for sum, ids := range m.bySum {
		if ids = slices.DeleteFunc(ids, func(id int) bool { return id < m.first }); len(ids) == 0 {
			delete(m.bySum, sum)
		} else {
			m.bySum[sum] = ids
		}
	}
}

// markDelivered records that a message is being sent to a client, and returns its number. If several
// messages have the same subject and payload, it chooses the oldest that was sent to no client yet. It
// returns 0 for other operations, and for messages that were not sent with Publish.
func (m *messages) markDelivered(d Direction, op *operation) int {
	if d != FromBroker || op.kind != wire.Msg && op.kind != wire.HMsg {
		return 0
	}
	ids := m.bySum[op.sum]
	if len(ids) == 0 {
		return 0
	}
	m.list[ids[0]-m.first].delivered = true
	m.bySum[op.sum] = ids[1:]
	if len(ids) == 1 {
		delete(m.bySum, op.sum)
	}
	return ids[0]
}

// unmarkDelivered undoes markDelivered if the message could not be sent.
func (m *messages) unmarkDelivered(id int) {
	if id < m.first {
		return
	}
	sum := m.list[id-m.first].sum
	m.list[id-m.first].delivered = false
	ids := append(m.bySum[sum], id)
	slices.Sort(ids)
	m.bySum[sum] = ids
}

// published returns the numbers of the messages whose subject matches pattern.
func (m *messages) published(pattern string) (ids []int) {
	for i := range m.list {
		if subject.Match(pattern, m.list[i].subject) {
			ids = append(ids, m.first+i)
		}
	}
	return ids
}

// missed returns the numbers of the messages whose subject matches pattern, and that were sent to no
// client.
func (m *messages) missed(pattern string) (ids []int) {
	for _, id := range m.published(pattern) {
		if !m.list[id-m.first].delivered {
			ids = append(ids, id)
		}
	}
	return ids
}
