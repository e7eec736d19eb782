// Package throttle limits the work that clients can cause before they have logged in.
//
// TLS handshakes and hashed passwords cost much CPU time, so the broker processes only a few at a time. Each needs a [Slot],
// one of a few [Slots]. After a failure, the next one begins later, except for preferred clients: those whose login will
// probably succeed. So a flood of wrong passwords does not keep other users out.
//
// A [Rate] limits events per second, such as new handshakes. [Warnings] limits log records.
package throttle
