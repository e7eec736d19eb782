// Package consumer decides which message of a stream a consumer delivers next, to which client, and when again.
//
// A consumer is a [State]. It has no goroutine and no timer. The engine calls it when messages are stored, removed,
// requested or acked. After such a call, the engine calls [State.Save], which stages the changes in the store, and wakes
// the consumer: it soon calls [State.DeliverPending]. That method appends deliveries to the output, and returns the
// time of its next call. The consumer calls the engine only through [Host]. Times are in nanoseconds on the monotonic
// clock, unless a comment names the wall clock.
//
// For a consumer, a message that its filter selects is in one of these states:
//
//   - pending: it was never delivered.
//   - selected: it is pending although the consumer has passed it. The deliver policy last_per_subject begins so.
//   - unacked: it was delivered, and has no ack yet. It is queued if it must be delivered again now.
//   - exhausted: it is unacked, and has reached max_deliver.
//   - finished: the consumer does not need it any more, so the stream may delete it.
//
// A consumer holds its selected, unacked and exhausted messages.
//
// A method that can concern a million messages does one step, or adds a task to the stream's queue. Package tasks
// defines these words.
package consumer
