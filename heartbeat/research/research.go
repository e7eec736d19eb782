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

//vigil:pure

import (
	"time"

	"vigil/heartbeat"
)

// Chen is the detector NFD-E of Chen, Toueg and Aguilera (section 6.3 of their paper).
// [heartbeat.Chen] describes its fields.
type Chen = heartbeat.Chen

// Phi is the φ accrual failure detector of Hayashibara, Défago, Yared and Katayama. [heartbeat.Phi]
// describes its fields.
type Phi = heartbeat.Phi

// Cantelli returns an upper bound for the probability that an answer is late, for
// heartbeat.Objective.Configure. It needs to know only three things about the network: the share of
// probes that are never answered, from 0 to 1, and the mean and standard deviation of the round
// trip. The bound holds for every distribution, so the resulting Config is a careful one.
//
// It is the one-sided inequality P(D > mean + x) ≤ V / (V + x²), where V is the variance.
func Cantelli(loss float64, mean, deviation time.Duration) func(d time.Duration) float64 {
	return heartbeat.Cantelli(loss, mean, deviation)
}
