// Package jetstream serves streams to NATS clients. It has the same subjects, JSON objects and
// error codes as nats-server's JetStream.
//
//	broker ═════════════════► session ─► engine ─► stream ─► store
//	                                        │         └─► consumer
//	broker ◄═══ commit to disk ◄═══ output ◄┘
//
// The service is a client of the broker. It subscribes to the subjects of all streams and to the
// subjects of the API. Unlike other clients, it can send a message to the subscribers of one
// subject while the message keeps another subject. For example, a stored message arrives at the
// inbox of a pull request, and still has its original subject orders.new.
//
// The engine handles the messages from the broker. It changes the store and appends answers and
// deliveries to its output. The session sends the output only after the changes are on disk. So
// every message for which a publisher got an ack survives a power loss, and so does every message
// that was delivered. While one batch of changes is written to disk, the engine prepares the next
// one.
//
// A consumer has no goroutine and no clock. The engine calls it when messages are stored, requested
// or acknowledged. The engine passes the current time to each call. The call returns the time at
// which the engine must call the consumer again.
//
// One goroutine serves all streams, so long work is divided:
//
//   - An operation is all that one cause does to a stream. The cause is a message, a request, an ack or a timer.
//   - A task is a part of an operation that may need several steps, such as the removal of messages for a roll-up.
//   - A step is about a millisecond of work. The engine serves other streams between the steps.
//   - Work is what a [store.Meter] counts. No other count limits a step.
//
// Each stream has a queue, which begins an operation only when the previous one is complete. A task that a crash
// could leave half done stores a record, and the next start completes it.
//
// If a write to the store fails, the session opens the store again and continues with the same
// consumers.
//
// Requests for replicas are refused. Compression, secure deletion and persist_mode "async" are
// accepted, but have no effect on the disk.
package jetstream
