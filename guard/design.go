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
// A stale transport stays open while the guard looks for a server that answers (replace.go, and package standby). When
// the guard has connected to one, it closes the old transport. nats.go then dials again, and gets this new connection.
// The disconnect handler of nats.go gets the cause as the error.
//
// # Subscriptions at two servers
//
//	program's connection ─┐                          ┌─► queue ─► handler
//	                      ├─► input ─► merger.run ───┤
//	extra connection ─────┘            merge.Merge   └─► the program's channel
//
// nats.go puts the messages of both connections into one channel, so one goroutine owns all merges and needs no lock
// (subscribe_merger.go). A message is in that channel before nats.go handles a later PONG, or dials again. So the merger
// first empties the channel, and then draws conclusions from such an event (subscribe_compare.go).
//
// Either connection can be the main line of a subscription. When the program's transport ends, the extra connection
// becomes the main line, and nats.go's next transport the second one. The extra connection never reconnects: the merger
// replaces it (subscribe_extra.go).
//
// # What the guard needs from nats.go
//
// relies_test.go tests everything that the guard needs from nats.go and that is not in its documentation. .ci/long runs
// the guard's tests with the two newest releases of nats.go.
//
// The guard reads two private fields of nats.go by reflection: its write buffer (unflushed.go) and its TLS connection
// (tlsversion.go). If a release renames these fields, their tests fail.

package guard
