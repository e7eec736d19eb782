// Package liveness detects when the connection of a client is stale. Vigil's own clients and the guard for nats.go use
// it. It does not know the protocol, and it does not reconnect.
//
// # When a connection is stale
//
// A connection is stale when the server has shown no sign of life within the heartbeat's bound, which is 1.8 s by
// default. There are two signs:
//
//   - Data has arrived.
//   - The server has read data that we sent before a PING. It cannot have answered that PING yet. Later data counts,
//     too, while our reader waits for a write.
//
// Time in which this program did not run, did not read or did not write its PING does not count.
//
// A false alarm costs little: a stale connection stays open until a new one can replace it. If its server answers before
// that, the old connection is no longer stale. After a few false alarms in a row the heartbeat slows down.
//
// Signs of life are not enough if the network works in only one direction. The server then sends data, which is a sign
// of life, but does not receive ours. So a connection is also stale if a PING is unanswered for longer than the bound
// while TCP sends our data again and again.
//
//	what is known                                        cause, see connection.Cause
//	no data arrives, and the kernel has TCP data         HostGone, Frozen, NotReading, Stalled
//	no data arrives, and the kernel has no TCP data      Stale
//	data arrives, and ours is not acknowledged           Unheard
//
// With a proxy or a load balancer in between, the TCP data describes the connection to the proxy. If the server behind
// it dies, the cause is Frozen.
//
// When a connection is lost, messages may be missing that were published after the last answered PING was sent. An
// earlier message would have arrived before that PING's PONG.
//
// # From a silence to the end of the connection
//
//  1. The reader and the writer use a [Socket], which records their data and the PONGs.
//  2. [Watcher.Run] collects the facts, and [Check.Step] decides when to send a PING, and whether the connection is stale.
//     A [Doubt] decides much sooner that a PONG is late, for a client that can use a spare line.
//  3. [Watcher.AwaitRecovery] waits until the stale connection works again. Meanwhile the caller searches for a server.
//  4. When a server has answered, [Replacement.Due] decides when to close the stale connection.
//  5. [MayBePaused] and [IsCutOff] decide how. A paused server gets a [Socket.HalfClose], so that it still reads what was
//     published. A server that is cut off gets a [Reset].
//  6. [Outage.Describe] decides on the deaf window and the risks that an EventResumed reports. eventhub.Hub passes each
//     event to all receivers.
//
// When the program closes a connection, [Socket.Finish] ends it as [Closing.Linger] decides.
package liveness
