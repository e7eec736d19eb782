// How the detectors of this package work, and why. Callers need only doc.go.
//
// # The schedule
//
// A Schedule sends its probes at LastHeard + Idle + k × Interval, not one Interval after the
// previous call of Step. So delays do not add up, and Config.Bound holds. If every Step is late by
// less than half an Interval, a dead peer is also detected less than half an Interval late. Within
// leaves room for that.
//
// The peer is alive if an answer arrives before the Step that would otherwise return Dead. If the round trip
// is below 7/8 of Interval, the peer is never even suspect, and with two or more Probes there is no false
// alarm. With one Probe, the round trip must be below half an Interval, because that probe may itself have
// been sent half an Interval late.
//
// # The burst
//
// After an unanswered probe, another one follows every Config.Burst, in addition to the scheduled
// ones. They do not change when the peer is dead. On a network that loses packets they make a
// detection time of two seconds possible over TCP. If no data follows a lost segment, the kernel
// sends it again only when a timer fires: after 200 ms, 400 ms, and then twice as long each time.
// If other segments follow, the receiver notices the gap at once. Of 16,000 probes, with 10 % of
// packets lost each way, these shares were unanswered after 0.9 s:
//
//	0.29 %   without a burst
//	0.11 %   with a burst that begins one Interval after the first probe
//	0.04 %   with a burst that begins one Burst after the first probe, as in this package
//
// A peer that is only slow gains nothing from a burst, and must answer each probe. So a program that
// sees TCP's acknowledgements calls Schedule.Delivered while no packet is missing.
//
// # Pauses of this process
//
// If Step is called later than half an Interval after Next, this process did not run: it was
// stopped, the machine was suspended, or there was no CPU time. Answers may be in the socket
// unread, and probes were not sent. So the unanswered probes are discarded, one is due at once, and
// a new round starts. After three such pauses in one silence, a Schedule keeps each probe after
// which the process has run until the next one.
//
// This has a price. A process that never runs for a whole Interval never detects a dead peer. That
// is intended: such a process cannot distinguish a dead peer from its own delay, and a false alarm
// costs a healthy connection. Evidence has the number of pauses and the longest delay.
//
// A pause does not make a peer suspect. It does not make a suspect peer alive either, because that
// would look like a recovery.
//
// # What an Objective assumes
//
// An event that happens once in 30 days is hardly ever measured, so its probability must be
// extrapolated. An Objective does that in two ways and uses the higher result:
//
//   - From single losses and delays. Datagrams are assumed to be lost independently. In a stream,
//     everything waits for a lost packet. If a share p of the probes is answered late, each
//     retransmission is assumed to fail with the probability p, too. The burst causes one
//     retransmission. The kernel's timer causes the others: after 200 ms, 600 ms, 1.4 s, and so on,
//     with the wait doubled each time.
//   - From whole silences, for losses in bursts and for a peer that pauses at times. The longest of
//     about 50,000 silences that followed a probe are extrapolated with an exponential distribution.
//     The single longest one is ignored. For datagrams all of them are ignored if independent
//     losses explain them.
//
// The Config changes only when a byte arrives, so one silence has one Config. It changes only if
// the current Config no longer meets the objective, or if another one reduces the detection time or
// the number of probes by an eighth.
//
// # Sources
//
// W. Chen, S. Toueg, M. K. Aguilera, "On the Quality of Service of Failure Detectors", IEEE
// Transactions on Computers 51(5), 2002: the fixed schedule (freshness points do not depend on when
// the last one was checked), the measures for detectors (detection time, mistake rate and mistake
// duration), and the configurator, which is Objective.Configure.
//
// RFC 6298 describes when TCP sends unacknowledged data again, and RFC 8985 how later segments make
// it send again sooner. Both are the reasons for the burst.
//
// RFC 5880, Bidirectional Forwarding Detection: an interval and a multiplier, and a detection time
// that is computed from both and known in advance.
//
// A. Dadgar, J. Phillips, J. Currey, "Lifeguard: Local Health Awareness for More Accurate Failure
// Detection", 2018: the slow process may be the detector's own.

package heartbeat

//vigil:pure
