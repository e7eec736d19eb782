// Package faultproxy is a proxy between clients and a broker that injects faults: of the broker's host,
// of the network, and of single clients.
//
//	client ═══ TCP, or memory ═══ Proxy ═══ in-process connection ═══ broker
//	                              │
//	                              ├─ two queues per connection: they hold, delay, slow or cut data
//	                              ├─ two taps per connection: they parse the protocol, for
//	                              │  transcripts, subscriptions and deliveries
//	                              └─ a listener: it accepts, refuses or ignores dials
//
// Clients dial the proxy. Its address stays the same while the broker is stopped and started again.
// Data that was received but not yet forwarded is in a dataQueue, one for each direction. The queue
// decides which data may be forwarded at a given time. Each connection has four goroutines: a reader and
// a writer for each direction.
//
// With TLS, the proxy forwards the encrypted data unchanged. The code that decrypts it (the broker, or a
// TLS server in front of it) passes the decrypted stream to [ClientConn.Within], where the taps parse
// it. An operation, such as MSG or PING, counts as delivered when the TLS record in which it ends
// was forwarded. So with or without TLS, data that a fault holds back is not delivered.
//
// # Locks
//
// Proxy.mu guards all state. It is never held while a connection is read or written. Goroutines wait on
// a sync.Cond that uses this lock, one for each connection. The package testing/synctest then sees that
// they are blocked, and the fake clock of a test can advance. The clock would stop if they waited
// for a mutex.
//
// Errors have no prefix with the package name, because the callers add their own.
//
// # Limits of user space
//
// A proxy cannot imitate a dead host completely, because the kernel still acknowledges the clients'
// packets. After Crash a client's writes succeed until the buffers are full, TCP keep-alive gets
// answers, and dials are accepted but get no INFO. Config.DropPackets avoids this on Linux: a filter on
// the proxy's own sockets makes the kernel drop the clients' packets. Then nothing is acknowledged, and
// dials get no answer. Most kernels allow such a filter without a privilege.
package faultproxy
