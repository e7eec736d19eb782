// Package faultproxy is a proxy between clients and a broker that injects faults: of the broker's host,
// of the network, and of single clients. Tests must be able to cause faults on any machine, quickly
// and without privileges. So this proxy simulates the failing host. Packages brokertest and natstest,
// and the command vigil test-broker, are built on it.
//
//	client ═══ socket, or memory ═══ Proxy ═══ in-process pipe ═══ Vigil's broker, or nats-server
//	                                   │
//	                                   ├─ listener  accepts, refuses or ignores new connections
//	                                   ├─ queues    hold, delay, slow down or cut the data, in each direction
//	                                   └─ taps      parse the protocol, in each direction: for transcripts,
//	                                                subscriptions, deliveries, and the events after a fault
//
// Any broker with the method InProcessConn can be the [Backend]. Clients dial the proxy. So the address
// stays the same while the broker is stopped and started again.
//
// Tests need no sleeps: they wait until the taps have seen something, such as a subscription. The proxy
// also works with the virtual time of testing/synctest. In such tests, clients connect over memory,
// because synctest does not support sockets.
//
// The broker gets one thing that its clients have not sent: a PING after each SUB, and after a connection's
// first pull request to a consumer. Its PONG shows that the broker has accepted the subscription or the request.
// Clients do not get this PONG. Their INFO also names a port for the reports of package kitreport.
//
// Data that was received but not yet forwarded is in a dataQueue, one for each direction. The queue
// decides which data may be forwarded at a given time. Each connection has four goroutines: a reader and
// a writer for each direction.
//
// The broker handles logins and TLS. The proxy forwards the encrypted data unchanged. Vigil's broker
// decrypts it itself; in front of nats-server, package embedded does. Both pass the decrypted stream to
// [ClientConn.Within], where the taps parse it. An operation, such as MSG or PING, counts as delivered
// when the TLS record in which it ends was forwarded. So with or without TLS, data that a fault holds back
// is not delivered.
//
// # Clusters and locks
//
// The proxies of a cluster share one [Cluster], which has the connections, the timeline and the last fault.
// A fault affects one proxy, and a wait sees all.
//
// Cluster.mu guards all state. It is never held while a connection is read or written. Goroutines wait on
// a sync.Cond that uses this lock, one for each connection. The package testing/synctest then sees that
// they are blocked, and the fake clock of a test can advance. The clock would stop if they waited
// for a mutex.
//
// Errors have no prefix with the package name, because the callers add their own.
//
// # Limits of user space
//
// After Crash the broker is gone, and the proxy neither reads its clients' sockets nor closes them. But a
// proxy cannot imitate a dead host completely, because the kernel still acknowledges the clients'
// packets. A client's writes succeed until the buffers are full, TCP keep-alive gets answers, and dials
// are accepted but get no INFO. So a client that relies on TCP does not detect the crash.
//
// Config.DropPackets avoids this on Linux: a filter on the proxy's own sockets drops the clients' packets
// before TCP sees them. Then nothing is acknowledged, and dials get no answer. New kernels allow such a
// filter only with CAP_NET_ADMIN.
//
// # The files
//
//	forwarding  proxy, config, cluster, listener, conn, clientconn, pump, dataqueue, chanlock
//	faults      fault, activefaults, affected, lostconn
//	observing   tap, record, subscription, subcheck, streamreader, inbox, reports
//	waits       await, awaitstale, awaitreconnect; waiterror, timeline and transcript explain a failure
//	messages    publish, publisherconn, messages, delivery
package faultproxy
