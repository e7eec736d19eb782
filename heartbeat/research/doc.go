// Package research has failure detectors from the literature, to compare with Vigil's own. To
// detect a dead peer, package heartbeat is enough.
//
// [Chen] and [Phi] are Methods of package heartbeat. You can use them wherever a Method is
// expected, for example in the Config of a subscriber or publisher:
//
//	sub, err := subscriber.Connect(ctx, url, subscriber.Config{
//		Heartbeat: research.Phi{Threshold: 12},
//	})
//
// Both send probes at a steady rate, whether or not messages arrive, and learn from the answers how
// long to wait. Unlike heartbeat.Config, they do not send probes more often while an answer is
// missing, so they declare a peer dead after few probes.
//
// In the papers, the watched process sends heartbeats by itself. Here it answers probes, so the
// time of sending is known, and no clocks need to be compared.
//
//	vigil-lab detectors
//
// compares them with the other detectors in simulated networks.
//
// # Sources
//
// W. Chen, S. Toueg, M. K. Aguilera, "On the Quality of Service of Failure Detectors", IEEE
// Transactions on Computers 51(5), 2002: [Chen] and [Cantelli].
//
// N. Hayashibara, X. Défago, R. Yared, T. Katayama, "The φ Accrual Failure Detector", SRDS 2004:
// [Phi].
package research
