package detectorsim

//vigil:pure

import (
	"math"
	"math/rand/v2"
	"time"
)

// distribution returns a random duration each time it is called.
type distribution func(r *rand.Rand) time.Duration

func constant(d time.Duration) distribution {
	return func(*rand.Rand) time.Duration { return d }
}

// uniform returns durations that are evenly distributed from low to high.
func uniform(low, high time.Duration) distribution {
	return func(r *rand.Rand) time.Duration { return low + time.Duration(r.Float64()*float64(high-low)) }
}

func exponential(mean time.Duration) distribution {
	return func(r *rand.Rand) time.Duration { return time.Duration(r.ExpFloat64() * float64(mean)) }
}

// logNormal returns durations whose logarithm is normally distributed, with the standard deviation
// sigma.
func logNormal(median time.Duration, sigma float64) distribution {
	return func(r *rand.Rand) time.Duration {
		return time.Duration(float64(median) * math.Exp(sigma*r.NormFloat64()))
	}
}

// pareto returns durations of at least shortest, and at most an hour. A duration is longer than x with the
// probability (shortest/x)^alpha. So very long ones are more frequent than in an exponential distribution.
func pareto(shortest time.Duration, alpha float64) distribution {
	return func(r *rand.Rand) time.Duration {
		return time.Duration(min(float64(shortest)*math.Exp(r.ExpFloat64()/alpha), float64(time.Hour)))
	}
}
