// Package outbox queues and writes the output of one client. Its [Queue] is also called the client's outbox.
//
// The queue is limited, in bytes and in time: a client that exceeds a limit is a slow consumer, and is closed. With three
// quarters of its bytes queued, or half of a small limit, a subscriber is congested: the broker delays the clients that publish to
// it by up to 10 ms for each batch. The delays end when the subscriber is stuck: it has read nothing for 250 ms.
//
// Publishers queue their output first, and write it afterwards. If the broker is behind, one write then carries the output of
// many publishers: see [Queue.Add] and [Queue.Flush].
//
// A queue lags if 32 KiB wait in it. A publisher then stores each message once, in its [Spool], and gives each such queue a
// [Run]: a reference to consecutive messages. The queue inserts its own subscription ID when it writes them.
//
// A queue is parked while it waits until its connection can take more output. A [Ticket] announces output that a publisher
// has collected and not sent yet. [Shared] is output for several clients. On Linux, it is copied into the kernel only once if
// it is large.
package outbox
