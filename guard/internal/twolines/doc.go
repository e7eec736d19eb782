// Package twolines has the subscriptions of guard.Subscribe, which are at two servers.
//
//	program's connection ─► Input ─┐                        ┌─► handler
//	                               ├─► merge.Set ─► Queue ──┤
//	spare connection ─────► Input ─┘                        └─► the program's channel
//
// A Subscription has an ordinary subscription of nats.go on each connection: a natsprivate.Input.
// Package merge decides which of their messages are new. It calls the two connections Own and Spare.
// The [Owner] finds the spare connection, and decides when to compare the lines.
//
// Package merge has a merge.Sub for each Subscription. Its field Host is that Subscription. A
// comparison visits only the subscriptions that merge calls awake.
//
// Subscription.receive gets each batch of an input, mergeLocked picks the new messages, and
// deliverLocked adds them to the queue.
//
// A message is in its input before nats.go handles a later PONG, or dials again. So the merger
// first waits for the inputs, and only then draws conclusions from such an event.
//
// # A failover
//
// When the program's transport ends, the spare connection delivers the messages. nats.go's next
// transport takes over as soon as both bring the same messages. The owner then replaces the spare
// connection, because that has the old login. A spare connection never reconnects.
//
// # Locks
//
// The merger calls its owner while it is locked. So with its own lock held, the owner may call only
// the methods that say "does not wait". The merger takes no lock of a nats.Conn and calls no code
// of the program while it is locked. So nats.go may wait for it.
package twolines
