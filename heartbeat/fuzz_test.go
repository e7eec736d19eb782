package heartbeat

import (
	"encoding/binary"
	"testing"
	"time"
)

// FuzzDetector makes any sequence of calls on a Schedule, with times that jump forwards and
// backwards, and checks what must hold after each call.
func FuzzDetector(f *testing.F) {
	f.Add([]byte("\x00\x03\x03"), []byte("\x00\x00\x00\x00\x00\xff\x02\x01\x00\x01\x00\x00\x01\x00\x00\x01\x00\x00\x01\x00\x00"))
	f.Add([]byte("\x20\x20\x92"), []byte("\x01\x00\x00\x01\x00\x00\x04\x00\x10\x01\x00\x00\x05\x00\x01\x01\x00\x00\x01\x00\x00\x02\x00\x00"))
	f.Add([]byte("\x09\x03\x03"), []byte("\x01\x00\x00\x01\x00\x01\x00\xff\xff\x01\x00\x00\x03\x00\x01\x01\x00\x00\x01\x00\x00\x02\x00\x00"))
	f.Fuzz(func(t *testing.T, conf, ops []byte) {
		if len(conf) < 3 {
			return
		}
		cfg := Config{
			Idle:     minInterval + time.Duration(conf[0])*time.Millisecond,
			Interval: minInterval + time.Duration(conf[1])*time.Millisecond,
			Probes:   1 + int(conf[2]%8),
		}
		if conf[2] >= 128 {
			cfg.Burst = max(minInterval, cfg.Interval/time.Duration(1+conf[2]/8%16))
		}
		run := fuzzRun{t: t, cfg: cfg, d: NewSchedule(cfg, epoch), now: epoch, lastHeard: epoch}
		for ; len(ops) >= 3; ops = ops[3:] {
			span := time.Duration(binary.BigEndian.Uint16(ops[1:])) * 100 * time.Microsecond
			switch ops[0] % 6 {
			case 0: // Step after a while
				run.now = run.now.Add(span)
				run.step()
			case 1: // Step at Next, or late
				run.now = run.d.Next().Add(span)
				run.step()
			case 2: // a byte
				run.now = run.now.Add(span)
				run.hear()
			case 3: // the time goes back
				run.now = run.now.Add(-span)
				run.hear()
			case 4: // a hint
				run.now = run.now.Add(span)
				run.d.Hint(run.now)
				run.hinted = true
			case 5: // the machine was suspended
				run.now = run.now.Add(span)
				run.resume()
			}
			run.check()
		}
	})
}

// fuzzRun is a Schedule and a simple record of what happened to it.
type fuzzRun struct {
	t         *testing.T
	cfg       Config
	d         Schedule
	now       time.Time
	lastHeard time.Time   // the latest byte; not updated after Dead
	probes    []time.Time // sent since lastHeard
	dead      bool

	hinted, resumed bool // Hint or Resumed was called since lastHeard
	probeDue        bool // Resumed was called, and no probe has been sent since
}

func (r *fuzzRun) hear() {
	r.d.Heard(r.now)
	if !r.dead && r.now.After(r.lastHeard) {
		r.lastHeard, r.probes = r.now, nil
		r.hinted, r.resumed, r.probeDue = false, false, false
	}
}

func (r *fuzzRun) resume() {
	before := r.d
	r.d.Resumed(r.now)
	if r.dead || r.now.Before(r.lastHeard) {
		if r.d != before {
			r.t.Fatal("Resumed changed a dead Schedule, or one with a later byte")
		}
		return
	}
	r.resumed, r.probeDue = true, true
	if r.now.Sub(r.lastHeard) < r.cfg.Idle { // the probe is not one of the scheduled ones
		r.hinted = true
	}
	if r.d.Next().After(r.now) {
		r.t.Fatalf("no probe is due after Resumed at %v: Next is %v", r.now, r.d.Next())
	}
}

func (r *fuzzRun) step() {
	before, evidence := r.d, r.d.Evidence(r.now)
	next := r.d.Next()
	action := r.d.Step(r.now)
	late := r.now.Sub(next)
	switch {
	case r.dead:
		if action != Dead || r.d != before {
			r.t.Fatalf("%v after Dead, or changed", action)
		}
		return
	case late < 0 && action != None:
		r.t.Fatalf("Step returns %v although it is %v early", action, -late)
	case late >= 0 && action == None:
		r.t.Fatalf("Step returns None although it is %v late", late)
	case late > r.cfg.Interval/2 && action != Probe:
		r.t.Fatalf("%v after a pause", action)
	}
	switch action {
	case Probe:
		if n := len(r.probes); n > 0 && r.cfg.Burst == 0 && r.now.Sub(r.probes[n-1]) < r.cfg.Interval/2 && !r.probeDue && !r.hinted {
			r.t.Fatalf("two probes within %v", r.now.Sub(r.probes[n-1]))
		}
		r.probes = append(r.probes, r.now)
		r.probeDue = false
	case Dead:
		r.dead = true
		r.checkVerdict(evidence)
	}
	if action != Dead && !r.d.Next().After(r.now) {
		r.t.Fatalf("Next %v is not after the Step at %v: the caller would loop without a pause", r.d.Next(), r.now)
	}
}

// checkVerdict checks that the peer is not dead too soon: not before Bound, not with fewer than
// Probes unanswered probes, and only if the first of them had Probes × Interval, less half an
// Interval, to be answered.
func (r *fuzzRun) checkVerdict(before Evidence) {
	if silence := r.now.Sub(r.lastHeard); silence < r.cfg.Bound() {
		r.t.Fatalf("dead after %v, before the Bound %v", silence, r.cfg.Bound())
	}
	if before.Probes < r.cfg.Probes {
		r.t.Fatalf("dead after %d probes of %d", before.Probes, r.cfg.Probes)
	}
	if had, want := r.now.Sub(before.FirstProbe), time.Duration(r.cfg.Probes)*r.cfg.Interval-r.cfg.Interval/2; had < want {
		r.t.Fatalf("dead %v after the first probe of the round, want at least %v", had, want)
	}
}

func (r *fuzzRun) check() {
	e := r.d.Evidence(r.now)
	if !e.LastHeard.Equal(r.lastHeard) {
		r.t.Fatalf("LastHeard %v, want %v", e.LastHeard, r.lastHeard)
	}
	if next := r.d.Next(); next.Before(r.lastHeard) || next.Equal(r.lastHeard) && !r.hinted && !r.resumed {
		r.t.Fatalf("Next %v is not after the last byte at %v", r.d.Next(), r.lastHeard)
	}
	most := r.cfg.Probes
	if r.cfg.Burst > 0 {
		most = maxProbes + 1
	}
	if r.hinted { // a probe before the first scheduled one, or a burst
		most += max(1, most-r.cfg.Probes)
	}
	if e.Probes > most || e.Probes > len(r.probes) || e.Silence < 0 {
		r.t.Fatalf("evidence %+v, but Step returned %d probes", e, len(r.probes))
	}
	if e.Probes > 0 && !e.LastProbe.Equal(r.probes[len(r.probes)-1]) {
		r.t.Fatalf("LastProbe %v, want %v", e.LastProbe, r.probes[len(r.probes)-1])
	}
	if !r.resumed && (e.Pauses > 0) != (e.Late > r.cfg.Interval/2) {
		r.t.Fatalf("pauses and lateness disagree: %+v", e)
	}
	if (r.d.State() == StateDead) != r.dead {
		r.t.Fatalf("state %v, dead %v", r.d.State(), r.dead)
	}
	if r.d.State() == StateSuspect && len(r.probes) == 0 {
		r.t.Fatal("suspect without an unanswered probe")
	}
}
