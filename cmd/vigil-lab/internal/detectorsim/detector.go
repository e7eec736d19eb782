package detectorsim

//vigil:pure

import (
	"time"

	"vigil/heartbeat"
	"vigil/heartbeat/research"
)

// Detector is a failure detector to compare.
type Detector struct {
	Name, About string
	// newWatcher returns a function for the model m. The simulation calls this function for each new
	// connection, to create its Watcher.
	newWatcher func(m Model) func(now time.Time) Watcher
	// learnTime is how long the detector needs to measure the network. In measurements of the
	// detection time, the peer does not die earlier. It then dies at a random moment: within another
	// learnTime, or within a minute if learnTime is shorter.
	learnTime time.Duration
}

// Detectors returns all detectors. With their settings they detect a dead peer after about 2 s, except for
// "lesson".
func Detectors() []Detector {
	return []Detector{
		schedule("default", "heartbeat.Within(2 s)", heartbeat.Default()),
		schedule("no-burst", "the default without its burst", noBurst()),
		{Name: "unguarded", About: "the default, without its check for pauses of its own process",
			newWatcher: forAllModels(func(now time.Time) Watcher { return &noPauseCheck{heartbeat.NewSchedule(heartbeat.Default(), now)} })},
		objective(),
		method("chen", "research.Chen{}: NFD-E, a probe every 0.9 s, margin 0.9 s", research.Chen{}, time.Minute),
		method("phi", "research.Phi: threshold 8, a probe every 0.9 s, no extra time (Pause)", research.Phi{Interval: 900 * ms, Pause: -1, MinDeviation: 150 * ms, Window: 200}, 4*time.Minute),
		schedule("lesson", "heartbeat.Relaxed(): three probes, after 10, 13 and 16 s", heartbeat.Relaxed()),
		{Name: "nats.go", About: "nats.go with PingInterval 0.9 s and MaxPingsOutstanding 1; its defaults are 2 min and 2",
			newWatcher: forAllModels(func(now time.Time) Watcher { return newPingCounter(now, 900*ms, 1) })},
		{Name: "fixed", About: "a PING every 0.9 s, dead after 1.8 s without a byte",
			newWatcher: forAllModels(func(now time.Time) Watcher { return newFixedTimeout(now, 900*ms, 1800*ms) })},
	}
}

// noBurst returns the default Config without its Burst, the additional probes while one is unanswered.
func noBurst() heartbeat.Config {
	c := heartbeat.Default()
	c.Burst = 0
	return c
}

// noPauseCheck is the default detector without its check for pauses of its own process. After a pause, it
// calls Step for all the times that were missed, as if each call had been in time. So the detector treats
// the pause as a silence of the peer.
type noPauseCheck struct{ heartbeat.Schedule }

func (u *noPauseCheck) Step(now time.Time) (action heartbeat.Action) {
	for !u.Next().After(now) {
		if action = u.Schedule.Step(u.Next()); action == heartbeat.Dead {
			break
		}
	}
	return action
}

// forAllModels returns the newWatcher of a detector that does not depend on the model.
func forAllModels(newWatcher func(now time.Time) Watcher) func(Model) func(time.Time) Watcher {
	return func(Model) func(time.Time) Watcher { return newWatcher }
}

// schedule returns the detector of a heartbeat.Config.
func schedule(name, about string, c heartbeat.Config) Detector {
	return Detector{Name: name, About: about, newWatcher: forAllModels(func(now time.Time) Watcher {
		d := heartbeat.NewSchedule(c, now)
		return &d
	})}
}

// method returns the detector of any other heartbeat.Method.
func method(name, about string, m heartbeat.Method, learnTime time.Duration) Detector {
	return Detector{Name: name, About: about, learnTime: learnTime,
		newWatcher: forAllModels(func(now time.Time) Watcher { return m.Detector(now) })}
}

// objective returns the detector of a heartbeat.Objective, which depends on whether the model has
// datagrams.
func objective() Detector {
	return Detector{Name: "objective", About: "heartbeat.Objective{Within: 2 s}: at most one false alarm in 30 days",
		learnTime: 20 * time.Minute, newWatcher: func(m Model) func(time.Time) Watcher {
			o := heartbeat.Objective{Within: 2 * time.Second, Datagrams: m.datagrams}
			return func(now time.Time) Watcher { return o.Detector(now) }
		}}
}

// pingCounter works like nats.go 1.55: it sends a PING every interval. When a PING is due but
// maxUnanswered PINGs are already unanswered, the connection is stale. Only a PONG counts as an answer,
// other data does not. If the process pauses for several intervals, only one PING is due afterwards.
type pingCounter struct {
	interval      time.Duration
	maxUnanswered int
	next          time.Time // when the next PING is due
	unanswered    int
}

func newPingCounter(now time.Time, interval time.Duration, maxUnanswered int) *pingCounter {
	return &pingCounter{interval: interval, maxUnanswered: maxUnanswered, next: now.Add(interval)}
}

func (c *pingCounter) Heard(time.Time)         {}
func (c *pingCounter) Answered(_, _ time.Time) { c.unanswered = 0 }
func (c *pingCounter) Next() time.Time         { return c.next }

func (c *pingCounter) Step(now time.Time) heartbeat.Action {
	if now.Before(c.next) {
		return heartbeat.None
	}
	c.next = now.Add(c.interval)
	if c.unanswered++; c.unanswered > c.maxUnanswered {
		return heartbeat.Dead
	}
	return heartbeat.Probe
}

// fixedTimeout is the most common detector in other programs. It sends a probe every interval. The peer is
// dead if nothing arrives within timeout. fixedTimeout does not check for pauses of its own process.
type fixedTimeout struct {
	interval, timeout time.Duration
	nextProbe, deadAt time.Time
}

func newFixedTimeout(now time.Time, interval, timeout time.Duration) *fixedTimeout {
	return &fixedTimeout{interval: interval, timeout: timeout, nextProbe: now.Add(interval), deadAt: now.Add(timeout)}
}

func (t *fixedTimeout) Heard(now time.Time)       { t.deadAt = now.Add(t.timeout) }
func (t *fixedTimeout) Answered(_, now time.Time) { t.Heard(now) }

func (t *fixedTimeout) Next() time.Time {
	if t.nextProbe.Before(t.deadAt) {
		return t.nextProbe
	}
	return t.deadAt
}

func (t *fixedTimeout) Step(now time.Time) heartbeat.Action {
	switch {
	case !now.Before(t.deadAt):
		return heartbeat.Dead
	case now.Before(t.nextProbe):
		return heartbeat.None
	}
	t.nextProbe = now.Add(t.interval)
	return heartbeat.Probe
}
