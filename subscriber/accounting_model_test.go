package subscriber_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
)

var (
	firstSeed = flag.Int("accounting.seed", 0, "run TestAccounting only with this seed, or from it on with -accounting.seeds")
	seedCount = flag.Int("accounting.seeds", 0, "the number of seeds for TestAccounting")
)

// seedsThatHaveFailed always run.
var seedsThatHaveFailed = []int{29, 92, 108, 425, 722, 1195, 1205, 1276, 1821, 2076, 2378, 3099, 3562, 3822, 3861, 4911}

// plot is the kind of a schedule.
type plot string

const (
	keepsEnd plot = "plain"
	losesEnd plot = "setback"
	// In a return, the stream is shorter only for a while: a restore still runs, or a mirror copies its end again.
	// These schedules also have large messages and distinct times.
	hasReturn plot = "return"
)

// TestAccounting runs random schedules, and compares the reader's events with what it has lost. A
// seed fixes the steps, but not the order of goroutines within an instant: repeat it with -count.
func TestAccounting(t *testing.T) {
	seeds, count := slices.Clone(seedsThatHaveFailed), testenv.Pick(34, 600, 10_000)
	switch {
	case *seedCount > 0:
		seeds, count = nil, *seedCount
	case *firstSeed > 0:
		seeds, count = nil, 1
	case testenv.Race: // a seed takes several times as long
		count /= 5
	}
	for i := range count {
		seeds = append(seeds, max(*firstSeed, 1)+i)
	}
	if keepsHistories() {
		makeRepeatable(t)
	}
	slices.Sort(seeds)
	for _, seed := range slices.Compact(seeds) {
		kinds := []plot{keepsEnd, losesEnd}
		// A return takes as long as both others together. Chosen seeds and long runs have it each time.
		if seed%7 == 0 || slices.Contains(seedsThatHaveFailed, seed) || *firstSeed+*seedCount > 0 || testenv.Long() {
			kinds = append(kinds, hasReturn)
		}
		for _, kind := range kinds {
			name := fmt.Sprint(seed, ",", kind)
			t.Run(name, func(t *testing.T) {
				if keepsHistories() {
					recordOrCompare(t, name, func() string { return runSchedule(t, seed, kind) })
					return
				}
				t.Parallel()
				runSchedule(t, seed, kind)
			})
		}
	}
}

func runSchedule(t *testing.T, seed int, kind plot) (history string) {
	inBubble(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		s := randomSetup(random)
		switch kind {
		case losesEnd:
			s.setback = oneOf(random, byPowerLoss, byPowerLoss, byRestore)
		case hasReturn:
			s.setback = oneOf(random, bySlowRestore, bySlowRestore, atMirror, byPowerLoss)
			s.hasLarge = s.setback == byPowerLoss || random.IntN(2) == 0
			s.hasDistinctTimes = random.IntN(4) > 0
		}
		if s.setback == atMirror { // limits would remove the returning messages in another order
			s.limits = limits{}
		}
		if s.setback != "" {
			s.isWorkers = s.isDurable && random.IntN(3) == 0
		}
		if seed%3 == 0 && !s.isWorkers {
			s.batchLimit, s.batchSeed = oneOf(random, 1, 2, 5, 20, 1000), random.Uint64()
		}
		w := newWorld(t, p, s)
		w.note("repeat with -run TestAccounting -accounting.seed %d", seed)
		newSchedule(w, random).run()
		w.finish()
		history = w.historyText()
	})
	return history
}

func oneOf[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

func someOf[T any](random *rand.Rand, values ...T) []T {
	return slices.DeleteFunc(values, func(T) bool { return random.IntN(3) == 0 })
}

func randomSetup(random *rand.Rand) setup {
	return setup{
		limits:    oneOf(random, limits{}, limits{}, limits{msgs: 10}, limits{msgs: 40}, limits{perSubject: 5}, limits{age: 2 * time.Second}),
		subject:   oneOf(random, "s.a", "s.*"),
		isDurable: oneOf(random, false, true),
		window:    oneOf(random, 4, 16, 4096),
		delay:     oneOf(random, 0, 0, time.Millisecond),
	}
}

// schedule takes random steps. It uses only some kinds of them, because a mix of all would excuse
// almost any report.
type schedule struct {
	w          *world
	random     *rand.Rand
	changes    []func() // of the stream
	hindrances []hindrance
	pauses     []time.Duration
}

// hindrance keeps the reader from reading. Both functions do nothing if they do not apply.
type hindrance struct{ begin, end func() }

func newSchedule(w *world, random *rand.Rand) *schedule {
	s := &schedule{w: w, random: random}
	s.changes = append(someOf(random, s.purge, s.deleteOne), s.publish, s.publish)
	if random.IntN(8) == 0 && !w.isWorkers && w.setback != atMirror {
		s.changes = append(s.changes, w.createAgain)
	}
	if random.IntN(2) == 0 {
		s.changes = append(s.changes, someOf(random, s.dropDelivery, s.delayDelivery, s.addSecondReader)...)
	}
	s.pauses = oneOf(random,
		[]time.Duration{0, 0, 0, 100 * time.Millisecond}, // steps come before the reader has reported
		[]time.Duration{0, 0, 0, 0, 300 * time.Millisecond, time.Second, 3 * time.Second, 7 * time.Second},
	)
	heal := func() { w.setLink(linkUp) }
	all := []hindrance{
		{func() { w.setHeld(true) }, func() { w.setHeld(false) }},
		{func() { w.setLink(linkCut) }, heal},
		{func() { w.setLink(oneOf(random, linkMute, linkDeaf)) }, heal},
		{func() { w.end(oneOf(random, byClose, byClose, byDrain, byKill)) }, s.start},
	}
	if random.IntN(10) > 0 {
		s.hindrances = someOf(random, all...)
	}
	if w.batchLimit > 0 {
		held := hindrance{s.holdBatch, func() { w.setHeld(false) }}
		s.hindrances = append(s.hindrances, held, held)
	}
	if w.batchLimit > 0 && w.isDurable && random.IntN(2) == 0 {
		s.changes = append(s.changes, s.deleteConsumer)
	}
	return s
}

func (s *schedule) run() {
	for range s.random.IntN(3) {
		oneOf(s.random, s.publish, s.publish, s.purge, s.deleteOne)()
	}
	if s.random.IntN(5) == 0 {
		s.w.beforeConsumer = func() {
			s.publish()
			oneOf(s.random, s.pause, s.purge, s.deleteOne)()
		}
	}
	s.start()
	s.w.beforeConsumer = nil
	rounds := 2 + s.random.IntN(5)
	for round := range rounds {
		if s.w.setback != "" && (round == rounds/2 || s.random.IntN(4) == 0) {
			s.setBack()
			continue
		}
		s.changeStream(s.random.IntN(2))
		var active []hindrance
		for range min(1+s.random.IntN(2), len(s.hindrances)) {
			h := oneOf(s.random, s.hindrances...)
			h.begin()
			s.changeStream(s.random.IntN(4))
			active = append(active, h)
		}
		for _, h := range active {
			h.end()
			s.pause()
		}
	}
}

func (s *schedule) changeStream(times int) {
	for range times {
		oneOf(s.random, s.changes...)()
		s.pause()
	}
}

func (s *schedule) pause() { time.Sleep(oneOf(s.random, s.pauses...)) }

func (s *schedule) publish() {
	s.w.publish(oneOf(s.random, "a", "b", "ab", "abbb", "aab"), oneOf(s.random, 1, 3, 8, 30))
}

func (s *schedule) purge() { s.w.purge(oneOf(s.random, "", "s.a", "s.b"), oneOf(s.random, 0, 0, 2)) }

func (s *schedule) deleteOne() { s.w.deleteOne(s.random.IntN(6)) }

func (s *schedule) dropDelivery() {
	s.w.delayDelivery(s.random.IntN(4), never)
	s.publish()
}

func (s *schedule) delayDelivery() {
	s.w.delayDelivery(s.random.IntN(4), oneOf(s.random, 100*time.Millisecond, 6*time.Second))
	s.publish()
}

func (s *schedule) addSecondReader() {
	s.w.addSecondReader(1 + s.random.IntN(2))
	s.publish()
}

func (s *schedule) start() {
	if s.w.run == nil {
		sequence := startPoint(1 + s.random.IntN(len(s.w.current())+1))
		s.w.start(oneOf(s.random, fromNow, fromNow, fromBeginning, sequence))
	}
}

// parallelIfSubtest is for a test in virtual time. It never waits, so it would keep the processors from the tests in real time.
func parallelIfSubtest(t *testing.T) {
	if strings.Contains(t.Name(), "/") {
		t.Parallel()
	}
}

// forEachReader runs a script with Replay and Durable, for one subject and for all. The rules
// apply to it, too.
func forEachReader(t *testing.T, s setup, script func(t *testing.T, w *world)) {
	parallelIfSubtest(t)
	for _, s.subject = range []string{"s.a", "s.*"} {
		for _, s.isDurable = range []bool{false, true} {
			s := s
			t.Run(fmt.Sprintf("%s,durable=%t", s.subject, s.isDurable), func(t *testing.T) {
				onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) { script(t, newWorld(t, p, s)) })
			})
		}
	}
}

func TestAnnouncedMessagesAreCounted(t *testing.T) {
	// Each leaves a held handler, and a delivery that has announced the rest of 60 messages.
	announcements := map[string]func(*world){
		"in the first backlog": func(w *world) {
			w.publish("ab", 60)
			w.startsHeld = true
			w.start(fromBeginning)
		},
		"later": func(w *world) {
			w.start(fromNow)
			w.setHeld(true)
			w.publish("a", 4) // fills the queue
			w.publish("ab", 60)
			w.handleMore(6)
		},
	}
	for name, remove := range map[string]func(*world){
		"purge":         func(w *world) { w.purge("", 0) },
		"purge of most": func(w *world) { w.purge("", 6) },
		"purge of a":    func(w *world) { w.purge("s.a", 0) },
		"delete":        func(w *world) { w.deleteOne(9) },
		"limit":         func(w *world) { w.publish("b", 50) },
	} {
		for when, announce := range announcements {
			t.Run(name+","+when, func(t *testing.T) {
				forEachReader(t, setup{limits: limits{msgs: 60}, window: 4}, func(t *testing.T, w *world) {
					announce(w)
					remove(w)
					w.finish()
					lost := len(w.readings[0].lost())
					if dropped := w.readings[0].runs[0].dropped(); lost == 0 || dropped < lost {
						t.Errorf("%d messages are lost, and Dropped has %d", lost, dropped)
					}
				})
			})
		}
	}
}

func TestOtherSubjectsCauseNoReport(t *testing.T) {
	for name, l := range map[string]limits{"max_msgs": {msgs: 10}, "per subject": {perSubject: 3}, "max_age": {age: time.Second}} {
		t.Run(name, func(t *testing.T) {
			forEachReader(t, setup{limits: l, window: 4096}, func(t *testing.T, w *world) {
				w.start(fromNow)
				began, before := time.Now(), w.requests.Load()
				for range 40 { // a gap before each message
					w.publish("bba", 3)
				}
				for range 4 { // a rare subject
					for range 8 {
						w.publish("b", 3)
						time.Sleep(200 * time.Millisecond)
					}
					w.publish("a", 1)
				}
				time.Sleep(5 * time.Second)
				requests, took := w.requests.Load()-before, time.Since(began)
				if float64(requests) > 2*took.Seconds()+2 {
					t.Errorf("%d API requests in %v", requests, took)
				}
				w.finish()
				if reports := w.readings[0].reports(); len(reports) > 0 {
					t.Errorf("reported %q", reports[0].Event)
				}
			})
		})
	}
}

func TestReaderThatKeepsUpHasProofWithALimit(t *testing.T) {
	for _, meanwhile := range []string{"a", "b", "abbab"} {
		t.Run(meanwhile, func(t *testing.T) {
			forEachReader(t, setup{limits: limits{msgs: 20}, window: 4096}, func(t *testing.T, w *world) {
				w.start(fromNow)
				for range 3 {
					for range 6 {
						w.publish("ab", 5)
					}
					w.setLink(linkCut)
					w.publish(meanwhile, 5)
					w.setLink(linkUp)
					time.Sleep(5 * time.Second)
				}
				w.finish()
				proofs := 0
				for _, r := range w.readings[0].reports() {
					if r.NoneMissed {
						proofs++
					}
				}
				if reports := len(w.readings[0].reports()); proofs != 3 || reports != 3 {
					t.Errorf("%d of %d events have NoneMissed, want 3 of 3", proofs, reports)
				}
			})
		})
	}
}

// The second loss comes before the next report is due, and the next run cannot know it.
func TestLastLossIsReportedAtTheEnd(t *testing.T) {
	for _, how := range []ending{byClose, byDrain} {
		t.Run(string(how), func(t *testing.T) {
			forEachReader(t, setup{window: 4}, func(t *testing.T, w *world) {
				w.start(fromNow)
				for range 2 {
					w.setHeld(true)
					w.publish("ab", 30)
					w.purge("", 4)
					w.setHeld(false)
				}
				w.end(how)
				w.start(fromNow)
				w.finish()
			})
		})
	}
}
