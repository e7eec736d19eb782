// Package outbox queues and writes the output of one client. Its [Queue] is also called the client's outbox.
//
// The queue is limited, in bytes and in time: a client that exceeds a limit is a slow consumer, and is closed. While a
// subscriber is slow but still reads, it is congested: the broker delays the clients that publish to it by up to 10 ms for
// each batch. The delays end when the subscriber is stuck: it has read nothing for 50 ms. This time grows with its queue, up
// to 250 ms.
//
// A queue is parked while it waits until its connection can take more output. A [Ticket] announces output that a publisher
// has collected and not sent yet. [Shared] is output for several clients. On Linux, it is copied into the kernel only once if
// it is large.
package outbox
