// Package tasks puts the work on streams in order, and divides long work, so that one goroutine can serve all streams.
//
//   - An operation is all that one cause does to a stream. The cause is a message, a request, an ack or a timer.
//   - A [Task] is a part of an operation that may need several steps, such as the removal of messages for a roll-up.
//   - A step is about a millisecond of work. Other streams are served between the steps.
//   - Work is what a [store.Meter] counts. The store and the engine both count on it.
//   - A round is the time between two calls of [Scheduler.RunTimers].
//   - Input is a message from the broker: a published message, a request or an ack.
//
// Each stream has a [Queue]. All its operations pass through it, and an operation begins only when the previous one is
// complete. So no result depends on where steps end. The price is that a stream waits for its own long work. Recording
// an effect at once would avoid that, but each count and search would then have to know all unfinished removals.
//
// Only the meter ends a step. A clock would be simpler. But then no test could repeat a step, or run the same
// operations with the smallest and with unlimited steps.
//
// A commit can follow any step. So a task that must not stay half done has a [Record], which is stored in the same
// commit as its cause. A start completes the tasks whose records it finds.
//
// Only one goroutine may use a [Scheduler] and its queues.
package tasks
