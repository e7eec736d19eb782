// This file describes how the guard works, for developers of this package. The manual for users is in doc.go.
//
//	program ─► nats.go ─► TLS, WebSocket ─► the guard's transport ═══ server
//	             ▲                            │ signs of life   ▲ close
//	             └───────────── PING ◄─── internal/client/liveness ───────┘
//
// Package liveness decides whether a connection is stale, for Vigil's clients and for nats.go. The guard gives nats.go
// a net.Conn of its own, the transport: the type conn. All data passes through the transport, so the guard sees it.
//
// # Signs of life
//
// The guard does not use methods of nats.go to find out whether the server is alive. While a write blocks, nats.go holds
// a lock that most of its methods and its reader need. So the guard looks at the bytes that the transport receives, and
// at what the kernel reports about the connection (TCP_INFO).
//
// nats.go itself sends the PINGs, when the guard requests one. This call may have to wait for nats.go's lock, so the
// guard makes it in a goroutine (pings.go). The timeout for the PONG starts only when the PING is written.
//
// # Replacing a stale transport
//
// A lines.Machine decides about both connections, and driver.go carries out its actions.
//
// A stale transport stays open while the guard looks for a server that answers (replace.go, search.go). When
// the guard has connected to one, it closes the old transport. nats.go then dials again, and gets this new connection.
// The disconnect handler of nats.go gets the cause as the error.
//
// # Subscriptions at two servers
//
//	program's connection ─► input ─┐                 ┌─► queue ─► handler
//	                               ├─► merge.Set ────┤
//	extra connection ─────► input ─┘                 └─► the program's channel
//
// A Subscription has one ordinary subscription of nats.go on each connection: an input (subscribe_input.go). Its callback
// merges the messages under the merger's lock (subscribe_merger.go). A message is in its input before nats.go handles a
// later PONG, or dials again. So the merger first waits for the inputs, and then draws conclusions from such an event
// (subscribe_compare.go).
//
// When the program's transport ends, the extra connection becomes the main line, and nats.go's next transport the second
// one. As soon as they are in step, that transport takes over, and the extra connection is replaced: it has the old login
// (subscribe_extra.go, subscribe_search.go). The extra connection never reconnects.
//
// # What the guard needs from nats.go
//
// relies_test.go tests everything that the guard needs from nats.go and that is not in its documentation. .ci/long runs
// the guard's tests with the two newest releases of nats.go.
//
// The guard reads private fields of nats.go by reflection: its write buffer (unflushed.go), its TLS connection
// (tlsversion.go), and its lists of servers and subscriptions (private.go). If a release renames these fields, tests fail.
//
// Subscribe also writes private fields of nats.Subscription, under that subscription's lock (subscribe_fields.go): the
// counts of pending and dropped messages, the connection for replies, and the list from which it takes barriers
// (subscribe_barrier.go). If a release lacks one, Subscribe is nc.Subscribe, and not protected (subscribe_plain.go).

package guard
