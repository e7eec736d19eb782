// This file describes the broker's goroutines, locks and limits, for developers of this package.
// ARCHITECTURE.md has the overview: the way of a message, and the parts of the broker. The manual for
// users is in doc.go.
//
// # Read loop and batch
//
// The read loop of a client is the code that reads and handles its input. For most sockets on
// Linux, a worker goroutine of the poller runs it, one read at a time. Such a read is a worker
// turn. Other connections have a goroutine of their own for it.
//
// A batch is the input of one read, with all its effects. The output of a batch is staged: the
// publisher collects it in a buffer for each receiving client, and sends these buffers to the
// clients' outboxes at the end of the batch. A ticket announces staged output to an outbox before it
// is sent.
//
// # Which goroutine or lock owns what
//
//	session, parser, input, publisher   the client's read loop
//	which client is read next           poller.mu
//	router, subscriptions by client     routingTable.mu
//	delivered, max of a subscription    atomics: all publishers count there
//	queued output, tickets              outbox.mu, one per client
//	writing to a connection             the goroutine that has set outbox.writing
//	memory of each client               atomics; choosing clients to close: memoryLimiter.mu
//	failure detectors                   liveness.mu; one goroutine checks all clients
//	open and closed connections         Broker.mu
//
// Session and router use no clock, socket, lock or goroutine.
//
// # Locks
//
// These locks are the busiest:
//
//	Broker.mu         connect, disconnect, Shutdown
//	routingTable.mu   SUB, UNSUB, disconnect; as a read lock: subjects without a cached route
//	outbox.mu         once per batch and receiving client, and before and after each write
//	liveness.mu       connect, disconnect, and when a PING may be due
//	poller.mu         before and after each read
//
// The other locks are held for a few instructions, or are rarely needed. No lock is taken while
// another one is held, so there is no lock order. There are three exceptions. Other locks are taken
// after memoryLimiter.mu while clients are chosen for closing, after Broker.reloading during a
// reload, and after a lock of package broker/internal/monitor while it creates an answer. These
// three locks are always taken first.
//
// Accounts and leaf nodes add these exceptions:
//
//   - The outbox.mu of a leafConn is taken after routingTable.mu. So its peer learns of subscriptions in the
//     order in which they begin and end. To schedule the write, poller.mu is taken there, too.
//   - foundAccounts.loading, leafConn.linking and trackedRequests.mu are taken before the locks of accounts
//     and routing tables.
//
// No lock is held during a read or write on a connection.
//
// # Where a read loop waits
//
// Apart from reading, a read loop waits in two places:
//
//   - for up to 10 ms per batch, for memory that is about to become free: that of slow subscribers,
//     and that of evicted clients (those that are closed because of MemoryBudget)
//   - after an UNSUB, for messages that other read loops have already staged for the client
//
// A read loop that waits holds no staged output. So no read loop waits for another one that waits.
// If a worker of the poller waits, another worker continues in its place.
//
// # Limits
//
//	connections                 MaxConnections, and 256 that are being rejected
//	memory of all clients       MemoryBudget
//	tokens of a subscription    MaxSubTokens; no limit by default
//	first operation             HandshakeTimeout; then the connection is closed silently
//	subscriptions               MaxSubscriptions, per connection; no limit by default
//	control line, message       MaxControlLine, MaxPayload
//	buffered input              a read buffer of 128 KiB, or twice the size of a message that has
//	                            not arrived completely; none while the client is idle
//	buffered output             MaxPending per client, and 16 MiB staged by each publisher
//	                            during a batch
//	cached routes               1 MiB per publisher
//	last output                 1 s for the output that is still queued when the client disconnects
//	                            or gets an -ERR
//
// The read buffers and staged output of active publishers do not count against MemoryBudget. Neither do
// idle connections, which use about 5 KiB each when thousands connect at once.
//
// # Suspect clients
//
// A suspect client is one that does not answer a PING in time. A member of a queue group that was
// sent a message is suspect at most 2.5 s after the last byte from it. The other members then get
// the messages. To detect this, the broker sends a PING every 1.5 s to a member that receives
// messages and sends nothing.

package broker
