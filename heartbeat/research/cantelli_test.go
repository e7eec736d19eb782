package research

import (
	"math"
	"testing"
	"time"

	"vigil/heartbeat"
)

func TestCantelli(t *testing.T) {
	tail := Cantelli(0.1, 20*time.Millisecond, 10*time.Millisecond)
	for d, want := range map[time.Duration]float64{
		-time.Second: 1, 0: 1, 20 * time.Millisecond: 1,
		30 * time.Millisecond: 0.1 + 0.9/2, 50 * time.Millisecond: 0.1 + 0.9/10,
	} {
		if got := tail(d); math.Abs(got-want) > 1e-12 {
			t.Errorf("Late(%v) is %v, want %v", d, got, want)
		}
	}
}

// The bound holds for every distribution. So its Config keeps the objective for exponential delays with that mean and deviation.
func TestCantelliIsCareful(t *testing.T) {
	const mean, month = 20 * time.Millisecond, 30 * 24 * time.Hour
	for _, loss := range []float64{0, 0.01, 0.05, 0.1, 0.2} {
		c, promise := heartbeat.Objective{Within: 2 * time.Second, Datagrams: true}.Configure(Cantelli(loss, mean, mean))
		alarm := 1.0
		for j := 1; j <= c.Probes; j++ {
			alarm *= loss + (1-loss)*math.Exp(-float64(j)*float64(c.Interval)/float64(mean))
		}
		if promise.Broken || float64(c.Idle)/alarm < float64(month) {
			t.Errorf("loss %v: %+v, promise %+v", loss, c, promise)
		}
	}
}
