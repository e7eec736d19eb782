// Package lesson is the programming exercise from which Vigil started, called the lesson: a
// client and a server that detect a dead peer over TCP with a heartbeat. The package uses the lesson's
// wire format, so one end can be one of the lesson's C programs. It runs the lesson's two experiments
// ([Experiment]), and answers its two questions with measurements ([Datagrams] and [Probes]).
//
// # The lesson
//
// A message has 1028 bytes: a type of 4 bytes in network byte order, and 1024 bytes of data. The type of
// PING is 1, and of PONG 2. TYPE1 (11) and TYPE2 (21) are examples of an application's own messages.
//
// If the client receives no byte for 10 s, it sends a PING. Without an answer it sends two more, 3 s apart.
// It closes the connection as dead 3 s after the third PING. This is 19 s after the last received byte.
// After an answer, it waits for 10 s again.
//
// In the experiments, the server sleeps before it answers a PING. If it sleeps for 60 s, the client closes
// the connection. If it sleeps for 5 s, the client keeps the connection.
//
// # Corrections
//
//	in the lesson's programs                          here
//	PONG's type is sent in host byte order            in network order; both are accepted
//	one read is treated as one message                messages are split correctly: one read may
//	                                                  return half a message, or two
//	any byte is treated as a PONG                     any byte shows that the peer is alive, but only
//	                                                  a PONG is logged as one; invalid data closes
//	                                                  the connection
//	the server serves one client, once                many clients at a time
//	its sleep delays all messages after the PING      it continues to read, and sends the PONG later
//	only the client sends PINGs                       the server sends PINGs to silent clients, too
//	a peer that does not read blocks a send forever   a send has a deadline
//	the 1024 bytes of data are not initialised        they are zero
//
// The server sends its first PING after 20 s without a byte, twice as late as the client. So it sends no
// PING to a living client. This is necessary because the C client does not answer PINGs. A living client
// is never silent for 20 s. It sends a PING 10 s after it has received a PONG. The server may have delayed
// this PONG, but by at most 9 s, or the client would have closed the connection.
// If a client has vanished, the server closes the connection after 29 s.
//
// Both ends use [heartbeat.Schedule] with the times of [heartbeat.Relaxed].
package lesson
