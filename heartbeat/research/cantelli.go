package research

//vigil:pure

import "time"

// Cantelli returns an upper bound for the probability that an answer is late, for
// heartbeat.Objective.Configure. It needs to know only three things about the network: the share of
// probes that are never answered, from 0 to 1, and the mean and standard deviation of the round
// trip. The bound holds for every distribution, so the resulting Config is a careful one.
//
// It is the one-sided inequality P(D > mean + x) ≤ V / (V + x²), where V is the variance.
func Cantelli(loss float64, mean, deviation time.Duration) func(d time.Duration) float64 {
	return func(d time.Duration) float64 {
		x := (d - mean).Seconds()
		if x <= 0 {
			return 1
		}
		v := deviation.Seconds() * deviation.Seconds()
		return loss + (1-loss)*v/(v+x*x)
	}
}
