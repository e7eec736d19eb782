// Package memnet is an in-memory network that behaves like TCP, for tests in testing/synctest bubbles.
//
// In such a bubble, the clock is fake: it advances when all goroutines of the test wait. This does not
// work with real sockets, because synctest does not recognize that a goroutine waits for a socket. And
// net.Pipe has no buffer: a Write waits until the peer reads. With a real kernel, a Write succeeds even
// if the peer never reads the data. Tests of dead connections need this behaviour.
//
//	synctest.Test(t, func(t *testing.T) {
//		n := memnet.New()
//		l, err := n.Listen("broker:4222")
//		...
//		c, err := n.DialContext(ctx, "tcp", "broker:4222")
//		...
//		n.Vanish("broker:4222") // no FIN: a Read of c now waits forever, as with TCP
//	})
//
// Use a Network only in the bubble in which it was created. A Network that was created outside of all
// bubbles uses the real clock. A Network starts no goroutines: delays use timers, and calls wait with a
// sync.Cond, which synctest recognizes.
//
// # Behaviour of connections
//
// Write: Each direction of a connection has a buffer of limited size (64 KiB, see SetBuffer). A Write
// returns when all its data is in the buffer, whether the peer reads it or not.
//
// Close: The peer can read the remaining data, and then gets io.EOF. CloseWrite does this for one
// direction. There are two cases in which Close resets the connection instead: after SetLinger(0), and if
// the closed end has unread data, which is then lost (RFC 2525, 2.17). Data that is sent to a closed
// socket is also answered by a reset.
//
// Reset: Read first returns the data that arrived before the reset, and then ECONNRESET. Write returns
// the error at once. Unlike on Linux, errors are permanent: a second Read returns ECONNRESET again.
//
// Other errors: After a deadline, after Close and for refused dials, the errors are those of package net,
// wrapped in a *net.OpError.
//
// # Faults
//
// A fault affects one address of a listener and all connections to it. To affect a single connection,
// use the address of the client's end, its LocalAddr.
//
//	Cut, CutTo, CutFrom   Packets are held back, in both directions or one. Neither end
//	                      is notified, and dials wait. Writes fill the buffer, even if
//	                      only the acknowledgements are held back.
//	Heal                  Ends the cuts. The packets arrive at once and in order: late,
//	                      but not lost.
//	Vanish                The host disappears with all its state, and without a FIN.
//	                      At its own ends of connections, calls fail. At the other ends,
//	                      Reads wait, and so do dials. Listen brings the host back
//	                      without its state. The host then answers all data of old
//	                      connections with a reset, also data that was sent while it was
//	                      gone.
//	Freeze                The process is stopped, but not the kernel: dials succeed, but
//	                      no connection is accepted, and data is received until the
//	                      buffer is full. Read, Write and Accept at the frozen end do not
//	                      return before Thaw, not even after their deadline. If that end
//	                      is closed, the peer is notified after Thaw.
//	Delay                 Every packet takes that much longer, in each direction. The
//	                      order stays the same.
//
// Freeze cannot stop the goroutines of the process under test. They continue until they use the
// network, and their timers fire.
package memnet
