// Package repeat has the rules and the loop of guard.Repeat and publisher.Repeat.
//
// A call without a result is repeated after wait, after twice that, and then every four times that. Earlier attempts
// continue, and the first result wins. There are no repeats while the connection is lost.
//
// A call is refused if its first attempt fails within wait, for example with "no responders". A copy is a repeat of a
// call that still has a running attempt.
//
// # After an outage
//
// Two rules give a service the same requests, at the same times, as a plain loop with a sleep of 1 s does:
//
//   - A refused call is repeated 1 s after each error. Any earlier, it could overtake a call that has less time left.
//     Only a call with a timeout below 12 s uses the pool instead of sleeping past its deadline.
//   - An attempt's wait starts again at each answer to an older attempt. So it gets no copy while its queue moves.
//     From a refusal until the next answer within wait, that wait is at least 1 s, unless other calls get such answers.
//
// That is exact if each member of the service answers in order, within that wait for each request, and if this
// connection sees all answers. It does not see those to other clients, to copies, and to calls that have timed out.
// For these there are two estimates:
//
//   - While answers take longer than wait, an attempt only gets a copy when it is twice as old as they were.
//   - If a call times out in a queue, copies stop for as long again, or until an answer within wait. That is assumed if it
//     has a running attempt, and was refused or has seen an answer that took over 1 s.
//
// # The budget
//
// A repeat costs a slow service as much as a new call. So a call does what a plain loop with a sleep of 1 s does, and
// little more while there are no answers. Each repeat has one of three sources:
//
//   - A retry: all attempts of the call have failed, and 1 s has passed. This is the plain loop, and needs no budget.
//   - The connection's pool. It starts full, and holds 4 repeats. Each call that gets a result adds 3. Until it is
//     full, it also gets one every 500 ms. That repeat finds the end of an outage, and its result pays for more.
//     A new call does the same, so there is no such repeat within 1 s after one.
//   - The call's reserve: one repeat shortly before its deadline. Calls to a dead service may have emptied the pool.
//     There is no reserve once a whole call has passed without any answer on the connection.
//
// So n calls make at most 5n + 4 attempts, plus 2 a second, plus one a second for each call whose attempts have all failed.
//
// Until its first answer, a service that pauses looks like one that loses requests. So it does get copies, unless
// a new call starts at least once every wait and every second. The answer to that call will show the difference.
//
// # Compared with gRPC
//
// gRPC's hedging (gRFC A6) also needs the program's consent, has one deadline for all attempts, and cancels the others
// at the first success or fatal error. It aims at slow backends, and this package at outages of several seconds:
//
//   - gRPC makes at most 5 attempts, at equal intervals. They would be over before an election is. Here the intervals
//     grow, and only the deadline and the budget limit the attempts.
//   - After an error that is not fatal, gRPC sends the next attempt at once. "No responders" takes only a round trip, so
//     that would empty the pool in milliseconds. Here a refused call sleeps for 1 s.
//   - gRPC's throttle counts failures, and stops all hedging when half of its tokens are gone. In an election every call
//     fails, whereas a slow service causes no failure. So this budget counts attempts and late answers.
//   - A throttled call of gRPC does not wait for tokens. Here it does, since the outage may end before its deadline.
//   - gRPC prefers another backend, numbers the attempts in a header, and lets servers ask for a delay. In NATS the server
//     chooses the responder, and this package never sees the messages.
//   - gRPC's list of errors is a setting. Those of NATS mean the same for all services, so the list is fixed.
package repeat
