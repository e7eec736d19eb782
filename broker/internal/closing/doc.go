// Package closing has the reasons for which the broker closes a connection, and the texts of its -ERRs. Both are those of
// nats-server, because clients and monitoring tools depend on them.
//
// A [Reason] is for monitoring and the log. An [Ending] is a group of reasons, for metrics. A [Violation] is a protocol
// error: the client may get an -ERR, and its connection is closed. A [StopWait] limits the wait for a peer when the broker stops.
package closing
