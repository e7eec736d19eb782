package heartbeat

//vigil:pure

import "time"

// Tail is the type of the argument of [Objective.Configure].
//
// Deprecated: write func(d time.Duration) float64.
type Tail = func(d time.Duration) float64

// Cantelli does the same as research.Cantelli, which calls it and explains the arguments.
//
// Deprecated: use research.Cantelli.
func Cantelli(loss float64, mean, deviation time.Duration) Tail {
	return func(d time.Duration) float64 {
		x := (d - mean).Seconds()
		if x <= 0 {
			return 1
		}
		v := deviation.Seconds() * deviation.Seconds()
		return loss + (1-loss)*v/(v+x*x)
	}
}
