// Package detectorsim compares failure detectors: how soon they detect a dead peer, how often they raise a
// false alarm, and how many bytes they send. It simulates the network and the time, so thirty days take a
// fraction of a second.
//
// The results are the measures of Chen, Toueg and Aguilera, "On the Quality of Service of Failure
// Detectors", IEEE Transactions on Computers 51(5), 2002. In this paper, a mistake is a false alarm:
//
//	T_D   detection time, from the peer's end until the detector returns Dead
//	T_MR  mistake recurrence, the time from one false alarm to the next
//	T_M   mistake duration, the time until the detector is right again
//	λ_M   mistake rate, 1 / E(T_MR)
//	P_A   query accuracy, 1 - E(T_M) / E(T_MR)
//
// A [Model] describes a network and the pauses of the processes at its ends. A [Detector] is a failure
// detector. [Measure] simulates one detector in one model. All random numbers come from a generator with
// a given seed, so every result can be reproduced.
//
// A [Frontier] has the results of the same detector with different timeouts, but with the same rate of
// heartbeats. Papers compare detectors in this way.
//
// # How a mistake is counted
//
// If a detector returns Dead for a living peer, a mistake begins. The simulation then replaces the
// connection and sends a probe on the new one. The mistake ends when a byte arrives there. If the
// detector returns Dead again before this, it still counts as one mistake. If a detector measures the
// network, it keeps its measurements for the new connection.
//
// # Differences from a real network
//
// Datagrams are lost and delayed exactly as the model says. For streams, the package simulates TCP on
// Linux. The test file stream_test.go compares this simulation with measurements on real sockets with
// dropped packets. The simulation has fewer late answers than the measurements in most cases, and more in
// some. The difference is at most a factor of six. For streams with 10 % loss and more, the simulated results of
// all detectors are too optimistic. Timers are never late, except after a pause of the whole
// process.
package detectorsim
