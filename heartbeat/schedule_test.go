package heartbeat

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
	"unsafe"

	"vigil/internal/testenv"
)

// randomConfig returns a valid Config with times from a few milliseconds to minutes.
func randomConfig(r *rand.Rand) Config {
	span := func() time.Duration { return minInterval + time.Duration(r.Int64N(int64(time.Minute)>>r.IntN(16))) }
	c := Config{Idle: span(), Interval: span(), Probes: 1 + r.IntN(8)}
	if r.IntN(2) == 0 {
		c.Burst = max(minInterval, c.Interval/time.Duration(1+r.IntN(20)))
	}
	return c
}

// random runs f in 2000 subtests, or until one fails. Each has its own random numbers; the seed is
// in the name of the subtest.
func random(t *testing.T, f func(t *testing.T, r *rand.Rand)) {
	for seed := range uint64(2000) {
		if !t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { f(t, rand.New(rand.NewPCG(seed, 1))) }) {
			return
		}
	}
}

// If Step is called exactly at Next, the time from the last byte to Dead is exactly Bound, and the
// number of probes is that of the schedule and its bursts.
func TestWorstCaseEqualsBound(t *testing.T) {
	measure := func(t *testing.T, cfg Config, last time.Time) {
		d := NewSchedule(cfg, epoch)
		d.Heard(last)
		probes := 0
		for {
			now := d.Next()
			switch action := d.Step(now); action {
			case Probe:
				probes++
				continue
			case None:
				t.Errorf("%+v: Step returns None at Next", cfg)
			case Dead:
				if got, want := now.Sub(last), probesOf(cfg); got != cfg.Bound() || probes != want || d.Evidence(now).Probes != want {
					t.Errorf("%+v: dead after %v and %d probes, want %v and %d", cfg, got, probes, cfg.Bound(), want)
				}
			}
			return
		}
	}
	for _, cfg := range []Config{Default(), Relaxed(), Within(20 * time.Millisecond), Within(time.Hour),
		{minInterval, time.Hour, 1, 0}, {time.Hour, minInterval, maxProbes, 0}, {minInterval, time.Second, 3, 2 * minInterval}} {
		measure(t, cfg, epoch)
		measure(t, cfg, epoch.Add(time.Second))
	}
	random(t, func(t *testing.T, r *rand.Rand) {
		measure(t, randomConfig(r), epoch.Add(time.Duration(r.Int64N(int64(time.Hour)))))
	})
}

// probesOf returns the number of probes in one silence if no Step is late: one for each Interval,
// and the burst probes that fit between them.
func probesOf(cfg Config) int {
	extra := 0
	if cfg.Burst > 0 {
		extra = int((cfg.Interval - 1) / cfg.Burst)
	}
	return cfg.Probes * (1 + extra)
}

// If every Step is late by up to half an Interval, the peer is dead in [Bound, Bound + Interval/2].
func TestLatenessDoesNotAddUp(t *testing.T) {
	random(t, func(t *testing.T, r *rand.Rand) {
		cfg := randomConfig(r)
		d := NewSchedule(cfg, epoch)
		for {
			now := d.Next().Add(upTo(r, cfg.Interval/2))
			if d.Step(now) != Dead {
				continue
			}
			if got := now.Sub(epoch); got < cfg.Bound() || got > cfg.Bound()+cfg.Interval/2 {
				t.Errorf("%+v: dead after %v, want %v to %v", cfg, got, cfg.Bound(), cfg.Bound()+cfg.Interval/2)
			}
			return
		}
	})
}

// If a peer answers each probe before it is overdue, the peer is never suspect. With more than one
// probe it is never dead either, however late the Steps are.
func TestAnsweringPeerIsNeverAccused(t *testing.T) {
	random(t, func(t *testing.T, r *rand.Rand) {
		cfg := randomConfig(r)
		cfg.Probes = max(2, cfg.Probes)
		d := NewSchedule(cfg, epoch)
		lateMax := time.Duration(1) << r.IntN(40) // up to 18 minutes
		var answers []time.Time                   // not yet arrived, in order
		for range 200 {
			now := d.Next().Add(upTo(r, lateMax))
			if len(answers) > 0 && !answers[0].After(now) {
				d.Heard(answers[0])
				answers = answers[1:]
			} else if d.Step(now) == Probe {
				answer := now.Add(upTo(r, suspectAfter(cfg.Interval)-1))
				if n := len(answers); n > 0 && answer.Before(answers[n-1]) {
					answer = answers[n-1] // TCP keeps the order
				}
				answers = append(answers, answer)
			}
			if d.State() != StateAlive {
				t.Fatalf("%+v: %v, evidence %+v", cfg, d.State(), d.Evidence(now))
			}
		}
	})
}

// If this process is stopped for more than half an Interval, the first Step returns Probe. The peer
// is then dead exactly Probes × Interval later, which is less than Bound.
func TestPause(t *testing.T) {
	random(t, func(t *testing.T, r *rand.Rand) {
		cfg := randomConfig(r)
		d := NewSchedule(cfg, epoch)
		for range r.IntN(cfg.Probes + 1) {
			d.Step(d.Next())
		}
		resumed := d.Next().Add(cfg.Interval/2 + 1 + upTo(r, time.Hour))
		if got := d.Step(resumed); got != Probe {
			t.Fatalf("%+v: the first Step after the pause returns %v, want a probe", cfg, got)
		}
		e := d.Evidence(resumed)
		if e.Pauses != 1 || e.Probes != 1 || !e.FirstProbe.Equal(resumed) || e.Late <= cfg.Interval/2 {
			t.Fatalf("%+v: evidence after the pause %+v", cfg, e)
		}
		for d.Step(d.Next()) != Dead {
		}
		if got, want := d.Next().Sub(resumed), time.Duration(cfg.Probes)*cfg.Interval; got != want {
			t.Fatalf("%+v: dead %v after the resume, want %v", cfg, got, want)
		}
	})
}

// A process that is stopped again and again still detects a dead peer, although it never runs for
// a whole round.
func TestRegularPauses(t *testing.T) {
	const running, period = 500 * time.Millisecond, 800 * time.Millisecond
	d := NewSchedule(Default(), epoch)
	for {
		elapsed := d.Next().Sub(epoch)
		if elapsed%period > running {
			elapsed = elapsed.Truncate(period) + period
		}
		if elapsed > 10*period {
			t.Fatalf("not dead after %v: %+v", elapsed, d.Evidence(epoch.Add(elapsed)))
		}
		action := d.Step(epoch.Add(elapsed))
		if action == Dead {
			break
		}
	}
	// Each run completes one probe, from the last restart on.
	if got, want := d.Evidence(d.Next()).Pauses, maxRestarts+Default().Probes-1; got != want {
		t.Errorf("dead after %d pauses, want %d", got, want)
	}
}

// A Schedule that was created with the zero time starts again at the first real time.
func TestClockThatWasNotSet(t *testing.T) {
	d := NewSchedule(Default(), time.Time{})
	if got := d.Step(epoch); got != None || !d.Next().Equal(epoch.Add(Default().Idle)) {
		t.Errorf("Step returns %v, Next %v, want a new start", got, d.Next())
	}
}

func TestNothingAllocates(t *testing.T) {
	testenv.NeedAll(t)
	d := NewSchedule(Default(), epoch)
	now := epoch
	if n := testing.AllocsPerRun(1000, func() {
		d.Heard(now)
		now = d.Next()
		d.Step(now)
		d.Evidence(now)
	}); n != 0 {
		t.Errorf("a round allocates %v times", n)
	}
}

// The broker has one Schedule per connection.
func TestSize(t *testing.T) {
	if size := unsafe.Sizeof(Schedule{}); size > 100 {
		t.Errorf("a Schedule takes %d bytes, want at most 100", size)
	}
}

// upTo returns a random duration from 0 to limit.
func upTo(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit) + 1))
}

// A pause of this process early in a silence does not make the peer dead before Bound.
func TestResumedIsNoEarlyVerdict(t *testing.T) {
	for _, cfg := range []Config{Default(), {Idle: time.Second, Interval: 300 * time.Millisecond, Probes: 2, Burst: 50 * time.Millisecond}} {
		for at := time.Duration(0); at < cfg.Bound(); at += cfg.Bound() / 40 {
			heard := time.Now()
			d := NewSchedule(cfg, heard)
			now := heard
			for d.Next().Before(heard.Add(at)) {
				now = d.Next()
				d.Step(now)
			}
			d.Resumed(heard.Add(at))
			if next := d.Next(); next.After(heard.Add(at)) {
				t.Errorf("%v: resumed after %v, the next probe is due after %v", cfg, at, next.Sub(heard))
			}
			for d.Step(now) != Dead {
				now = d.Next()
			}
			if silence := d.Evidence(now).Silence; silence < cfg.Bound() {
				t.Errorf("%v: resumed after %v, dead after %v", cfg, at, silence)
			}
		}
	}
}

// A calm schedule sends a quarter of the probes and waits four times as long. That starts at once,
// and ends with the first byte after Calm(false).
func TestCalm(t *testing.T) {
	cfg := Default()
	heard := time.Now()
	d := NewSchedule(cfg, heard)
	d.Step(d.Next())
	d.Calm(true) // with one probe unanswered
	for k := 1; k <= cfg.Probes; k++ {
		want := calmFactor * (cfg.Idle + time.Duration(k)*cfg.Interval)
		if next := d.Next().Sub(heard); next != want {
			t.Errorf("step %d is due after %v, want %v", k, next, want)
		}
		if a := d.Step(d.Next()); (a == Dead) != (k == cfg.Probes) {
			t.Fatalf("step %d: %v", k, a)
		}
	}

	silence := func(d *Schedule) (probes int, dead time.Duration) {
		for d.Step(d.Next()) != Dead {
			probes++
		}
		return probes, d.Evidence(d.Next()).Silence
	}
	d = NewSchedule(cfg, heard)
	d.Calm(true)
	d.Heard(heard.Add(time.Second))
	still := d
	if probes, dead := silence(&d); probes != cfg.Probes || dead != calmFactor*cfg.Bound() || d.Promise().Bound != dead || !d.Promise().Broken {
		t.Errorf("%d probes, dead after %v, promised %+v", probes, dead, d.Promise())
	}
	still.Calm(false)
	if next := still.Next().Sub(still.LastHeard()); next != calmFactor*cfg.Idle {
		t.Errorf("Calm(false) changed the current silence: the next step is due after %v", next)
	}
	still.Heard(heard.Add(2 * time.Second))
	if _, dead := silence(&still); dead != cfg.Bound() || still.Promise() != (Promise{Bound: dead}) {
		t.Errorf("dead after %v, promised %+v", dead, still.Promise())
	}
}

func TestResumedKeepsACalmSchedule(t *testing.T) {
	d := NewSchedule(Default(), epoch)
	d.Calm(true)
	resumed := epoch.Add(time.Second)
	d.Resumed(resumed)
	e := untilDead(&d)
	if e.Silence != d.Promise().Bound || !e.FirstProbe.Equal(resumed) {
		t.Errorf("first probe after %v, dead after %v, promised %v", since(e.FirstProbe), e.Silence, d.Promise().Bound)
	}
}

// Delivered omits burst probes only while it is called. All Steps are due at the usual times.
func TestDelivered(t *testing.T) {
	for deliveredSteps, want := range map[int]int{0: 12, 2: 11, 6: 8, 13: 3} {
		d, usual := NewSchedule(Default(), epoch), NewSchedule(Default(), epoch)
		probes := 0
		for step := 0; usual.State() != StateDead; step++ {
			now := usual.Next()
			usual.Step(now)
			if step < deliveredSteps {
				d.Delivered()
			}
			action := d.Step(now)
			if action == Probe {
				probes++
			}
			if d.State() != usual.State() || !d.Next().Equal(usual.Next()) {
				t.Fatalf("step %d: %v until %v, want %v until %v", step, d.State(), d.Next(), usual.State(), usual.Next())
			}
		}
		if reported := d.Evidence(d.Next()).Probes; probes != want || reported != want {
			t.Errorf("delivered in %d steps: %d probes, %d reported, want %d", deliveredSteps, probes, reported, want)
		}
	}
}

func TestDeliveredKeepsProbeOfHint(t *testing.T) {
	d := NewSchedule(Default(), epoch)
	d.Hint(epoch)
	d.Delivered()
	action := d.Step(epoch)
	if action != Probe {
		t.Errorf("got %v, want a probe", action)
	}
}

// untilDead calls Step for a silent peer, and returns the Evidence at the end.
func untilDead(d Detector) Evidence {
	for {
		now := d.Next()
		action := d.Step(now)
		if action == Dead {
			return d.Evidence(now)
		}
	}
}
