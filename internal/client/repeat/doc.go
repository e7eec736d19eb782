// Package repeat has the rules and the loop of guard.Repeat and publisher.Repeat.
//
// A call without a result is repeated after wait, after twice that, and then every four times that. Earlier attempts
// continue, and the first result wins. There are no repeats while the connection is lost.
//
// # The budget
//
// Each call brings two repeats. It uses the first after wait. It keeps the second, its reserve, until shortly before its
// deadline. All other repeats come from the connection's pool, which starts full and holds 256. A call that ends puts its
// unused repeats there. So n calls make at most 3n + 256 attempts.
//
// Without the reserve, a busy client would spend all repeats during an election, when they cannot succeed. With it,
// each waiting call that succeeds pays for the repeat of the next one.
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
//     fails, whereas a slow service causes no failure. So this budget counts attempts.
//   - A throttled call of gRPC does not wait for tokens. Here it does, since the outage may end before its deadline.
//   - gRPC prefers another backend, numbers the attempts in a header, and lets servers ask for a delay. In NATS the server
//     chooses the responder, and this package never sees the messages.
//   - gRPC's list of errors is a setting. Those of NATS mean the same for all services, so the list is fixed.
package repeat
