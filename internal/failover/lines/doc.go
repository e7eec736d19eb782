// Package lines decides which connections to keep, for one of Vigil's clients, a guarded connection
// of nats.go, or a session of the proxy. The Machine does no I/O and reads no clock. Each of the
// three has a driver, which passes events to it through a Runner, and carries out its actions. Messages
// never pass through the machine: see merge.Set.
//
// To learn the machine from its behaviour, read the transcripts in testdata: power-loss.txt, hang.txt
// and short-outage.txt. Each one has the events and actions of a fault at a single server.
//
// # Words
//
//	own line     The connection on which the program publishes.
//	spare line   A second connection. It goes to another server, or after a loss to any server.
//	             It has the subscriptions of its merge.Scope.
//	candidate    A server that has answered, for a driver whose client library must dial by itself.
//	adopt        To make the spare line the own line.
//	main line    The line that delivers a subscription at once; the other one is its second line.
//	             It is the own line, unless the subscription has moved to the spare line.
//
// # Rules
//
// Step records the event, and then applies the same rules in the same order. So there is no table
// of states and events.
//
//  1. dropUselessSpare closes a spare line that is useless.
//  2. judge chooses between the lines, after a comparison.
//  3. provideSpare chooses the scope, and searches for a spare line or a candidate.
//  4. askEarly sends PINGs, and compare compares the lines.
//  5. endOwn closes the own line. For a stale line it calls endStale, which first tries
//     the silent server again.
//  6. replaceOwn promotes the spare line, or searches for one. It runs in place of rules 3 to 5
//     while a driver that adopts has no own line.
//
// lose begins an outage, and resume reports its end with the deaf window.
//
// A function whose name ends with OrWake also asks for a Tick at the time when its result changes.
// So its place in a condition matters: call it only where the result is needed.
//
// These states of the own line follow from the rules:
//
//	state                      the spare covers   ends with
//	alive                      Always             a late PONG, or a reason to move
//	in doubt, and 2 s longer   also OnDoubt       a PONG, or Stale
//	stale                      the same           Alive; or CloseOwn when a better line works
//	moving: lame duck mode,    all                Leave, when the lines are in step, or after 2 s
//	  behind, cut off
//	leaving                    all                the last PONG, or no progress
//	absent                                        Promote, or the client library's next connection
//
// A driver that adopts misses nothing in a move:
//
//	own line     ──messages────────────── PING ── PONG ─────────────── UNSUB, PING ── PONG
//	                              │ overlap │       │ in step     │                    │
//	spare line   ── SUB, PING ── PONG (holds) ─────PING ──────── PONG ─────────────────┴─ (delivers)
//
// A message for a queue group goes to only one member, so both lines deliver it at once. Such a
// message can get lost: nats-server may drop it if it arrives from another server for a member that
// has just left.
package lines

//vigil:pure
