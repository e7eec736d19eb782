package merge

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// trial is one run of the model.
type trial struct {
	*world
	failure string // the first one

	reported Gap                // the messages of this time may be missing
	isNew    bool               // the first main line has subscribed together with the second one
	starts   [][2]time.Duration // from when and until when a message can be published during the start of a second line
}

var faults = []struct {
	name string
	run  func(*trial)
}{
	{"none", func(r *trial) {
		r.run(r.between(0, 8*time.Second))
		r.finish()
		r.checkIsMainLine()
		r.checkNoLineWasBehind()
	}},
	{"false doubts", func(r *trial) {
		for range 5 {
			r.doubtUntil = r.now + r.between(0, time.Second)
			r.run(r.between(0, 2*time.Second))
		}
		r.finish()
		r.checkDelivered()
		r.checkMainWasNotBehind()
	}},
	{"main pauses", func(r *trial) {
		d := r.between(0, 8*time.Second)
		r.pause(r.main, d)
		r.run(d + r.between(0, 3*time.Second))
		r.finish()
		r.checkDelivered()
		r.checkMainWasNotBehind()
	}},
	{"second pauses", func(r *trial) {
		d := r.between(0, 8*time.Second)
		r.pause(r.second, d)
		r.run(d + r.between(0, 3*time.Second))
		r.finish()
		r.checkIsMainLine()
		r.checkNoLineWasBehind()
	}},
	{"second loses power", func(r *trial) {
		r.second.isDead = true
		r.run(r.between(0, 3*time.Second))
		r.dropSecond()
		r.join(r.addServer())
		r.finish()
		r.checkIsMainLine()
		r.checkMainWasNotBehind()
	}},
	{"route to second stalls", func(r *trial) {
		d := r.between(time.Second, oneOf(r.world, 10*time.Second, time.Minute))
		r.stallRoutes(r.second, 1+r.rand.IntN(len(r.second.routes)), d)
		r.flowAround(d)
		r.finish()
		r.checkIsMainLine()
		r.checkMainWasNotBehind()
	}},
	{"route to second stalls at the start", func(r *trial) {
		r.dropSecond()
		s := r.addServer()
		r.run(time.Second)
		r.merge.Expect()
		r.beginSecond(s)
		r.run(r.between(0, Overlap)) // the merge cannot recognize a late message from before Expect
		d := r.between(time.Second, oneOf(r.world, 10*time.Second, time.Minute))
		r.stallRoutes(s, 1+r.rand.IntN(len(s.routes)), d)
		r.flowAround(d)
		r.finish()
		r.checkIsMainLine()
		r.checkMainWasNotBehind()
	}},
	{"route to main stalls", func(r *trial) {
		d := r.between(time.Second, 9*time.Second)
		r.stallRoutes(r.main, 1+r.rand.IntN(r.publishers), d)
		r.flowAround(d)
		r.finish()
		r.checkIsMainLine()
	}},
	{"route to main is cut", func(r *trial) {
		r.run(2 * Overlap) // earlier, the merge cannot tell a cut from the different starts of the lines
		cut := r.publishers
		if r.keys == 0 { // otherwise the equal messages of other publishers hide the cut for a while
			cut = 1 + r.rand.IntN(r.publishers)
		}
		r.stallRoutes(r.main, cut, never)
		for range 1 + r.tolerance() {
			r.publish(0)
		}
		if !r.await(maxRouteLag+maxLinkLag+copyWait+r.pongWait(), func() bool { return r.standing.MainBehind }) {
			r.failf("the main line is not behind")
		}
		mayLeave := r.await(r.between(0, 3*MaxBehind), func() bool { return r.standing.MayLeave })
		r.promote()
		r.finish()
		if isDense := r.gap <= 20*ms || cut == r.publishers; !mayLeave || !isDense || r.keys > 0 {
			r.reported = r.merge.TakeGap("")
		}
		r.checkDelivered()
	}},
	{"main loses power", func(r *trial) {
		r.failOver()
		r.finish()
		r.checkDelivered()
	}},
	{"main loses power twice", func(r *trial) {
		r.failOver()
		r.join(r.addServer())
		r.run(r.between(0, 5*time.Second))
		r.failOver()
		r.finish()
		r.checkDelivered()
	}},
	{"main pauses at the start", func(r *trial) {
		r.dropSecond()
		s := r.addServer()
		d := r.between(time.Second, 5*time.Second)
		r.pause(r.main, d)
		r.run(r.between(0, time.Second))
		r.merge.Expect()
		r.beginSecond(s)
		r.run(d + r.between(0, 3*time.Second))
		r.finish()
		if r.keys == 0 {
			r.checkDelivered()
		}
		r.checkMainWasNotBehind()
	}},
}

func TestMergeAgainstModel(t *testing.T) {
	seeds := testenv.Pick[uint64](5, 1000, 10_000)
	for i, fault := range faults {
		t.Run(fault.name, func(t *testing.T) {
			failures := 0
			for n := range seeds {
				failure := runTrial(n*100 + uint64(i))
				if failure == "" {
					continue
				}
				if failures++; failures <= 3 {
					t.Error(failure)
				}
			}
			if failures > 0 {
				t.Errorf("%d of %d seeds have failed", failures, seeds)
			}
		})
	}
}

// The model reaches these cases about once in 10,000 seeds.
func TestRareSeedsOfTheModel(t *testing.T) {
	for name, seeds := range map[string][]uint64{
		"a doubt drops a new message that is equal to one from the start": {207502, 518102, 698602, 953002, 979702},
		"a doubt drops a new message that is equal to an overdue one":     {1926402},
		"equal messages are dropped before the main line's backlog":       {2560002},
		"equal messages look overdue in a short pause":                    {289403, 596903, 990903},
		"a stalled route hides the end of equal messages":                 {329405, 867005},
		"the main line's backlog follows its PONG":                        {169211, 268611, 636211, 690911, 919311, 942011},
		"a message that never comes is held before a copy":                {107311, 327306},
		"the start explains fewer copies than it had messages":            {366708},
		"the start explains a copy of a message that both lines brought":  {1152301, 1624202, 2036305, 2233002},
	} {
		for _, seed := range seeds {
			if failure := runTrial(seed); failure != "" {
				t.Errorf("%s: %s", name, failure)
			}
		}
	}
}

// runTrial returns the first failure of a seed, or "". The last two digits of the seed select the fault.
func runTrial(seed uint64) string {
	r := &trial{world: newWorld(seed)}
	r.begin()
	faults[seed%100].run(r)
	r.checkForgets()
	if r.failure == "" {
		return ""
	}
	return fmt.Sprintf("seed %d (%d publishers, %d keys, gap %v, new %t, NoEcho %t): %s",
		seed, r.publishers, r.keys, r.gap, r.isNew, r.noEcho, r.failure)
}

func (r *trial) failf(format string, args ...any) {
	if r.failure == "" {
		r.failure = fmt.Sprintf("at %v: ", r.now.Round(ms)) + fmt.Sprintf(format, args...)
	}
}

// pongWait is the longest time until the merge has seen the PONG for a later PING.
func (r *trial) pongWait() time.Duration { return r.pingInterval + 2*Overlap + 2*maxLinkLag }

// begin subscribes on both lines and starts the flow, in a random order. It returns when the lines are in step.
func (r *trial) begin() {
	second := r.addServer()
	isQuiet := r.oneIn(3)
	if !isQuiet {
		r.beginFlow()
		r.isNew = r.oneIn(3)
	}
	if !r.isNew {
		r.subscribe(r.main)
	}
	r.run(time.Second)
	r.join(second)
	switch {
	case isQuiet:
		if r.keys > 0 { // the start ends with a PONG
			r.run(startLength + r.pongWait())
		}
		r.beginFlow()
	case r.isNew: // in this time, a doubt can deliver a message from before the main line's start
		r.run(2*Overlap + flowPause + r.pongWait())
	}
	r.run(r.between(0, oneOf(r.world, 100*ms, 8*time.Second)))
}

// join begins a second line, and waits until the lines are in step.
func (r *trial) join(s *server) {
	r.merge.Expect()
	beganAt := r.now
	if r.main.isSubscribed {
		r.run(oneOf(r.world, 0, r.between(0, time.Second))) // the login
	} else {
		r.subscribe(r.main)
	}
	r.beginSecond(s)
	r.standing = r.merge.Standing()
	r.starts = append(r.starts, [2]time.Duration{beganAt - maxRouteLag - maxLinkLag, r.now + 2*maxLinkLag + startLength})
	if !r.await(2*Overlap+flowPause+2*r.pongWait(), func() bool { return r.standing.InStep }) {
		r.failf("the lines are not in step")
	}
}

// flowAround runs for the time d of a stall. The flow ends during the stall, or soon after it.
func (r *trial) flowAround(d time.Duration) {
	flowing := r.between(0, d+3*time.Second)
	r.run(flowing)
	r.endFlow()
	r.run(max(d-flowing, 0) + 2*copyWait)
	r.publish(0) // only a common message shows that the lines agree again
}

func (r *trial) failOver() {
	r.main.isDead = true
	r.run(r.between(0, 3*time.Second))
	if !r.standing.IsComplete() {
		r.failf("the second line is not complete: %+v", r.standing)
	}
	r.promote()
	r.run(r.between(0, time.Second))
}

// finish ends the flow, and waits for longer than the client keeps a main line that is behind.
func (r *trial) finish() {
	r.endFlow()
	r.run(12 * time.Second)
	if r.second != nil && (!r.standing.IsComplete() || r.memory.held != 0) {
		r.failf("the lines are not complete in the end, or hold %d bytes", r.memory.held)
	}
}

// tolerance returns by how many messages the count may be wrong: by the equal ones from the start of a second line.
func (r *trial) tolerance() (n int) {
	for _, start := range r.starts {
		for _, m := range r.published {
			if r.keys > 0 && m.at >= start[0] && m.at <= start[1] {
				n++
			}
		}
	}
	return n
}

func (r *trial) checkIsMainLine() {
	if !slices.Equal(r.delivered, r.fromMain) {
		r.failf("the %d delivered messages differ from the %d of the main line", len(r.delivered), len(r.fromMain))
	}
}

func (r *trial) checkMainWasNotBehind() {
	if r.longestMainBehind > 0 {
		r.failf("the main line was behind for %v", r.longestMainBehind)
	}
}

func (r *trial) checkNoLineWasBehind() {
	r.checkMainWasNotBehind()
	if r.secondWasBehind {
		r.failf("the second line was behind")
	}
}

// checkDelivered checks that each message that has arrived on a line was delivered once, in its publisher's order.
func (r *trial) checkDelivered() {
	required, optional := map[Key]int{}, map[Key]int{}
	var want []Key
	for _, m := range r.published {
		switch {
		case m.isOwn || !m.hasArrived:
		case m.isPromised && (epoch.Add(m.at).Before(r.reported.From) || epoch.Add(m.at).After(r.reported.To)):
			required[m.key]++
			want = append(want, m.key)
		default:
			optional[m.key]++
		}
	}
	var got []Key
	last := make([]time.Duration, r.publishers+1)
	missed, extra := len(want), 0
	for _, m := range r.delivered {
		switch {
		case required[m.key] > 0:
			required[m.key]--
			missed--
		case optional[m.key] > 0:
			optional[m.key]--
		default:
			extra++
		}
		if r.keys == 0 && m.at < last[m.publisher] {
			r.failf("the message of %v comes after that of %v", m.at, last[m.publisher])
		}
		last[m.publisher] = m.at
		got = append(got, m.key)
	}
	if missed+extra > r.tolerance() {
		r.failf("%d messages are missed and %d are too many, want at most %d", missed, extra, r.tolerance())
	}
	// Equal messages of different publishers can take each other's places.
	if r.publishers == 1 && r.tolerance() == 0 && len(optional) == 0 && !slices.Equal(got, want) {
		r.failf("the order of the messages has changed")
	}
}

// checkForgets checks that all counts go, with or without the second line.
func (r *trial) checkForgets() {
	if r.second != nil && r.oneIn(10) {
		isEmpty := func() bool { return r.standing.MainOwes+r.standing.SecondOwes == 0 }
		if !r.await(2*(routeLife+r.pongWait()), isEmpty) {
			r.failf("counts remain: %+v", r.standing)
		}
	}
	if r.second != nil {
		r.dropSecond()
	}
	if !r.await(routeLife+r.pongWait(), r.merge.IsIdle) || r.memory.held != 0 {
		r.failf("the merge is not idle, and holds %d bytes: %+v", r.memory.held, r.standing)
	}
}
