package delivery

import (
	"encoding/json"

	"vigil/internal/protocol/wire"
)

// Host is the part of a client that this package does not know. An ordinary message calls none of its methods. Only the
// client's read loop calls them, except for Name.
type Host interface {
	// These are called when a route is made.

	// InSystemAccount reports whether the client is in the system account.
	InSystemAccount() bool
	// IsRequest reports whether the broker itself answers the client's messages to a subject below $SYS.
	IsRequest(subject []byte) bool
	// LinksOf returns the links from a subject to other accounts, or nil. The arguments are the results of
	// [Domain.Resolve]. The links keep alias.
	LinksOf(subject, alias []byte) Links

	// These are called for unusual messages.

	// IsUnsafeReply reports whether an answer to a subject could command JetStream, also through mappings and imports.
	// It is called for each request.
	IsUnsafeReply(subject []byte) bool
	// AnswerRequest carries out a request for which IsRequest has returned true. op is a value, as in [Links].
	AnswerRequest(op wire.Op)
	// Refusal returns a participant's answer to a request without subscribers, or nil.
	Refusal(subject []byte) []byte
	// LogDenied logs that the client may not use a subject for an operation, such as "publish".
	LogDenied(operation string, subject []byte)
	// Name returns the client's name, and DescribeServer the broker's description. They are for traces.
	Name() string
	DescribeServer() json.RawMessage

	// These are called at most a few times in a batch.

	// CountNoSubscribers adds to the number of messages that had no subscriber.
	CountNoSubscribers(n uint64)
	// RunBlocking calls f, which may wait. Other clients must not wait meanwhile.
	RunBlocking(f func())
	// KeepPolling is called before output is staged for many clients, and BeginLargeBatch before much input is delivered.
	// Both take long, so another goroutine may have to handle new input.
	KeepPolling()
	BeginLargeBatch()
}
