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
// A false alarm costs little: a stale connection stays open until a new one can replace it. If data arrives before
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
// # Files
//
//	check          decides, from the facts and the time, whether the connection is stale, and when to send a PING
//	doubt          decides much sooner that a PONG is late, for a client with a second line
//	silence        wakes a driver when a line is silent for unusually long
//	await          waits until a stale connection works again
//	watcher        collects the facts, calls check, and applies its decision
//	checktimer     wakes the watcher, on an idle connection only once for each PING
//	activity       counts the data that the reader and the writer transfer
//	pongs          the time from which messages may be missed
//	routelag       the same, while the routes of a server may still lag after a silence
//	learned        passes the measurements of a detector to the next one
//	proxy          decides whether the connection ends at a proxy; proxy_socket collects the facts
//	replacement    decides when to close a stale connection
//	paused         decides whether a silent server is paused or cut off
//	halfclose      leaves a paused server, so that it still reads what was published
//	servers        which servers to avoid, and whether there can be a second one
//	outage         decides on the deaf window and the risks that an EventResumed reports
//	eventhub       passes events to all receivers
//	eventstats     computes statistics from the events, for reports
//	log            writes events to a log
//	tcpinfo, backlog, suspend   what differs between operating systems
package liveness
