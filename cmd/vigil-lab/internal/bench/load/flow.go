package load

//vigil:pure

import (
	"fmt"
	"math/rand/v2"

	"vigil/cmd/vigil-lab/internal/bench/worker"
)

// Flow describes the traffic of a scenario: the publishers, the subscribers, the subjects and the messages.
type Flow struct {
	// publishers and subscribers are numbers of connections. Every publisher publishes to all subjects in turn, and
	// every subscriber subscribes to all of them.
	publishers, subscribers int
	// size is the size of a payload, in bytes.
	size int
	// queue is the queue group of the subscribers. It may be empty.
	queue string
	// Header is the header block of every message. It may be empty.
	Header string
	// Subjects are the subjects to publish to, in this order. All have the same length.
	Subjects []string
	// patterns are the subjects to subscribe to, which may be wildcard subjects. nil means the same as the field
	// subjects. The subscription IDs (SIDs) begin with firstSID.
	patterns []string
	// routes has, for each subject, the index of the only pattern that matches it. nil means that subject i matches
	// pattern i.
	routes []int
	// firstSID is the SID of the first subscription. It has as many digits as the last one, so that all deliveries have
	// the same length.
	firstSID int
}

// Sizes that the load generator uses.
const (
	// chunkSize is about the number of bytes in one write of a publisher.
	chunkSize = 128 << 10
	// minChunk is the minimum number of messages in one write of a publisher.
	minChunk = 4
	// maxUndeliveredBytes is the maximum number of bytes that are published and not yet delivered, for all subscribers
	// together. It is several times the size of a broker's reads and writes. It is below the limit at which any broker
	// closes a slow consumer.
	maxUndeliveredBytes = 64 << 20
	// maxUndeliveredBytesEach is the same limit for one subscriber, in bytes.
	maxUndeliveredBytesEach = 8 << 20
)

// SimpleFlow returns a flow without headers and with one subject.
func SimpleFlow(publishers, subscribers, size int) Flow {
	return Flow{publishers: publishers, subscribers: subscribers, size: size, Subjects: []string{"bench.flow"}, firstSID: 1}
}

// ManySubjects returns a flow with one publisher, and one subscriber that has a subscription for each of n subjects.
func ManySubjects(n, size int) Flow {
	f := Flow{publishers: 1, subscribers: 1, size: size, firstSID: n}
	for i := range n {
		f.Subjects = append(f.Subjects, fmt.Sprintf("bench.s%0*d.x", digits(n-1), i))
	}
	return f
}

// ManyWildcards returns a flow with one publisher, and one subscriber that has n wildcard subscriptions. The subjects
// are in random order and all different, so a cache of subjects helps little. The order is the same in every run.
func ManyWildcards(n, size int) Flow {
	random := rand.New(rand.NewPCG(1, 2))
	f := Flow{publishers: 1, subscribers: 1, size: size, firstSID: n, routes: random.Perm(n)}
	width := digits(n - 1)
	for i := range n {
		// Half of the patterns have a * in the middle, the others a > at the end.
		format := "bench.%0*d.*.end"
		if i%2 == 1 {
			format = "bench.%0*d.>"
		}
		f.patterns = append(f.patterns, fmt.Sprintf(format, width, i))
	}
	for _, route := range f.routes {
		f.Subjects = append(f.Subjects, fmt.Sprintf("bench.%0*d.%04d.end", width, route, random.IntN(10_000)))
	}
	return f
}

// digits returns the number of digits of n.
func digits(n int) int { return len(fmt.Sprint(n)) }

// message returns the message that a publisher sends to subject i.
func (f Flow) message(i int, payload []byte) Message {
	route := i
	if f.routes != nil {
		route = f.routes[i]
	}
	return Message{Subject: f.Subjects[i], SID: f.firstSID + route, Header: f.Header, Payload: payload}
}

// numberedMessage returns a publisher's message with the given sequence number. It writes the publisher's number and
// the sequence number to the start of payload, which becomes the message's payload.
func (f Flow) numberedMessage(publisher, sequence int, payload []byte) Message {
	putNumber(payload, publisher, sequence)
	return f.message(sequence%len(f.Subjects), payload)
}

// Subscriptions returns the SUB operations of a subscriber.
func (f Flow) Subscriptions(d Dialect) []byte {
	patterns := f.patterns
	if patterns == nil {
		patterns = f.Subjects
	}
	var b []byte
	for i, pattern := range patterns {
		b = d.AppendSubscribe(b, pattern, f.queue, f.firstSID+i)
	}
	return b
}

// deliverySize returns the length of a delivery, in bytes.
func (f Flow) deliverySize(d Dialect) int {
	return len(d.AppendDelivery(nil, f.message(0, worker.Payload(f.size))))
}

// Checker returns the checker of a subscriber, for a publisher that is a client library. withIDs is true if the library
// adds a message ID to each message.
func (f Flow) Checker(d Dialect, withIDs bool) (Checker, error) {
	if withIDs {
		return newIDChecker(d, f.message(0, worker.Payload(f.size))), nil
	}
	return f.repeatChecker(d)
}

// repeatChecker returns the checker of a subscriber in a measured round.
func (f Flow) repeatChecker(d Dialect) (*repeatChecker, error) {
	payload := worker.Payload(f.size)
	var b []byte
	for i := range f.Subjects {
		b = d.AppendDelivery(b, f.message(i, payload))
	}
	return newRepeatChecker(b, f.deliverySize(d))
}

// deliveriesPerMessage returns how often a message is delivered.
func (f Flow) deliveriesPerMessage() int {
	if f.queue != "" || f.subscribers == 0 {
		return 1
	}
	return f.subscribers
}

// maxUndelivered returns how many messages may be published and not yet delivered. It allows at least two chunks for each
// publisher.
func (f Flow) maxUndelivered(d Dialect) int64 {
	bytes := min(maxUndeliveredBytesEach, maxUndeliveredBytes/f.deliveriesPerMessage())
	return int64(max(bytes/f.deliverySize(d), 2*f.publishers*f.chunk(d)))
}

// chunk returns the number of messages in one write of a publisher. If there are several subjects, the result
// divides the number of subjects. So after the last subject, a publisher can write the same chunks again.
func (f Flow) chunk(d Dialect) int {
	n := max(chunkSize/len(d.AppendPublish(nil, f.message(0, worker.Payload(f.size)))), minChunk)
	if len(f.Subjects) == 1 {
		return n
	}
	for len(f.Subjects)%n != 0 {
		n--
	}
	return n
}

// chunks returns the chunks that a publisher writes in a measured round, again and again. Without subscribers, each chunk
// ends with a PING, whose PONG confirms the chunk.
func (f Flow) chunks(d Dialect) [][]byte {
	n, payload := f.chunk(d), worker.Payload(f.size)
	ask := ""
	if f.subscribers == 0 {
		ask = "PING\r\n"
	}
	var all [][]byte
	for i := 0; i < len(f.Subjects); i += n {
		var b []byte
		for k := range n {
			b = d.AppendPublish(b, f.message((i+k)%len(f.Subjects), payload))
		}
		all = append(all, append(b, ask...))
	}
	return all
}

// QueueFlow distributes messages among a queue group.
func QueueFlow() Flow {
	f := SimpleFlow(1, 8, 128)
	f.queue = "workers"
	return f
}

// HeaderFlow adds a header block to every message.
func HeaderFlow() Flow {
	f := SimpleFlow(1, 1, 128)
	f.Header = "NATS/1.0\r\nTrace: 0123456789abcdef\r\nContent-Type: text/plain\r\n\r\n"
	return f
}
