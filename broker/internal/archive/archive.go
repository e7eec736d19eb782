// Package archive writes and reads the backups of streams, in nats-server's formats. A backup is an
// S2 stream. Its content has one of two formats:
//
//   - Entries, see entries.go: the state, the consumers and the messages, one after the other.
//   - A tar file with the files of nats-server's store, see files.go. Older nats-servers write it.
//
// [Writer] writes the first format, and [Decoder] reads both. Neither keeps more than one message in
// memory. Most tests are in package jetstream.
package archive

import "time"

// Archives are untrusted. These are the limits for their content.
const (
	// MaxSeq is the highest sequence. nats-server uses the two highest bits for flags.
	MaxSeq = 1<<62 - 1
	// MaxSubject leaves space for two more subjects in a protocol line of 64 KiB.
	MaxSubject = 16 << 10
	// maxHeader is twice what a publisher may send, because servers add headers.
	maxHeader = 128 << 10
	// maxConsumer limits the data of one consumer, maxConsumers that of all together. 64 MiB are
	// about a million unacked messages.
	maxConsumer, maxConsumers = 64 << 20, 256 << 20
	// maxSmallFile limits a stream's state or configuration, and the index of one block. The configuration
	// of a consumer may be longer by max_payload, because it is from a request.
	maxSmallFile = 4 << 20
	// maxIndex limits the index of all blocks, which also lists the subjects.
	maxIndex = 256 << 20
)

// The approximate memory for the state of a consumer while it is restored, in bytes.
const (
	// PendingMemory is for an unacked message.
	PendingMemory = 200
	// SeqMemory is for an element of the other lists and maps.
	SeqMemory = 32
)

// Message is a message of a stream. It has the same fields as a message of package store.
type Message struct {
	Seq                      uint64
	Time                     int64 // in nanoseconds since 1970
	Subject, Header, Payload []byte
}

// Summary has the facts about a stream that its messages do not show.
type Summary struct {
	// LastSeq is the highest sequence that was ever used.
	LastSeq uint64
	// Created is zero if the archive does not have it.
	Created time.Time
}

// Target receives the content of an archive. An error ends the decoding.
type Target interface {
	// Reserve is called first if the archive states the size of its messages, in bytes, and the
	// number of its consumers.
	Reserve(bytes uint64, consumers int) error
	// UseMemory is called before the decoder keeps further bytes in memory, for the state of a
	// consumer or for a large file.
	UseMemory(bytes int64) error
	// AddWork is called with the decoder's own work, in the unit of the store's meter. It returns
	// true to end the step.
	AddWork(work int) (endStep bool)
	// Message is called for each message, with rising sequences. m is valid only during the call.
	Message(m *Message) error
	// Delete deletes some of the messages with from <= sequence < end, if there are any. It returns
	// the sequence at which to continue, or end.
	Delete(from, end uint64) (next uint64)
	// Consumer is called for each consumer, before or after the messages.
	Consumer(c *Consumer) error
}
