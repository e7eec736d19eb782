// Package repeat has the rules and the loop of guard.Repeat and publisher.Repeat.
//
// A call without a result is repeated after wait, after twice that, and then every four times that. Earlier attempts
// continue, and the first result wins. There are no repeats while the connection is lost.
//
// # The budget
//
// A repeat costs a slow service as much as a new call. So a call does what a plain loop with a sleep of 1 s does, and
// little more while there are no answers. Each repeat has one of three sources:
//
//   - A retry: all attempts of the call have failed, and 1 s has passed. This is the plain loop, and needs no budget.
//   - The connection's pool. It starts full, and holds 4 repeats. Each call that gets a result adds 3. While calls wait
//     for the pool, it also gets one every 500 ms. That repeat finds the end of an outage, and its result pays for more.
//   - The call's reserve: one repeat shortly before its deadline. Calls to a dead service may have emptied the pool.
//
// So n calls make at most 5n + 4 attempts, plus 2 a second, plus one a second for each call whose attempts have all failed.
//
// An answer that takes longer than wait shows a queue. While such answers arrive, a running attempt is only repeated when
// it is twice as old as they were. A service that pauses looks like one that loses requests, and does get repeats.
//
// # Compared with gRPC
//
// gRPC's hedging (gRFC A6) also needs the program's consent, has one deadline for all attempts, and cancels the others
// at the first success or fatal error. It aims at slow backends, and this package at outages of several seconds:
//
//   - gRPC makes at most 5 attempts, at equal intervals. They would be over before an election is. Here the intervals
//     grow, and only the deadline and the budget limit the attempts.
//   - After an error that is not fatal, gRPC sends the next attempt at once. "No responders" takes only a round trip, so
//     that would empty the pool in milliseconds. Here an error does not change the schedule.
//   - gRPC's throttle counts failures, and stops all hedging when half of its tokens are gone. In an election every call
//     fails, whereas a slow service causes no failure. So this budget counts attempts and late answers.
//   - A throttled call of gRPC does not wait for tokens. Here it does, since the outage may end before its deadline.
//   - gRPC prefers another backend, numbers the attempts in a header, and lets servers ask for a delay. In NATS the server
//     chooses the responder, and this package never sees the messages.
//   - gRPC's list of errors is a setting. Those of NATS mean the same for all services, so the list is fixed.
package repeat
