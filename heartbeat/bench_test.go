package heartbeat

import (
	"testing"
	"time"
)

// BenchmarkHeard measures the cost of Heard, which is called for every read of every connection.
func BenchmarkHeard(b *testing.B) {
	b.ReportAllocs()
	d := NewSchedule(Default(), epoch)
	now := epoch
	for b.Loop() {
		now = now.Add(time.Microsecond)
		d.Heard(now)
	}
}

// BenchmarkStepEarly measures a Step that has nothing to do.
func BenchmarkStepEarly(b *testing.B) {
	b.ReportAllocs()
	d := NewSchedule(Default(), epoch)
	now := epoch.Add(time.Millisecond)
	for b.Loop() {
		d.Step(now)
	}
}

// BenchmarkProbeAndAnswer measures one probe and its answer on an idle connection.
func BenchmarkProbeAndAnswer(b *testing.B) {
	b.ReportAllocs()
	d := NewSchedule(Default(), epoch)
	for b.Loop() {
		now := d.Next()
		d.Step(now)
		d.Heard(now.Add(time.Millisecond))
	}
}

// BenchmarkStepBurst measures a Step that returns another probe of a burst.
func BenchmarkStepBurst(b *testing.B) {
	b.ReportAllocs()
	d := NewSchedule(Default(), epoch)
	start := d
	for b.Loop() {
		if d.Step(d.Next()) == Dead {
			d = start
		}
	}
}
