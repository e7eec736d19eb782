package bench

import (
	"fmt"
	"path/filepath"
	"slices"
	"time"
)

// stepKind is the purpose of a step.
type stepKind int

const (
	verifying stepKind = iota // check order, gaps and duplicates
	measuring
	profiling // write a CPU profile
)

// step is one run of a contender's process.
type step struct {
	scenario  Scenario
	contender Contender
	broker    Contender // the broker to which the contender connects, if it is a client library
	kind      stepKind
	round     int // from 0
	rounds    int
	options   Options
}

// describe returns the kind of the step as text, such as "round 2 of 5".
func (s step) describe() string {
	switch s.kind {
	case verifying:
		return "verifying"
	case profiling:
		return "profiling"
	}
	return fmt.Sprintf("round %d of %d", s.round+1, s.rounds)
}

// plan returns the steps of a run. First every contender of a scenario is verified. Then they are measured in turns, so
// that other load on the machine affects all of them.
func (b Bench) plan() []step {
	var all []step
	for _, s := range b.Scenarios {
		rounds := b.rounds(s)
		s.options.StoreDir = b.StoreDir
		if s.verify != nil {
			for _, c := range b.contenders(s) {
				all = append(all, step{scenario: s, contender: c, broker: b.brokerOf(s), kind: verifying, options: s.options})
			}
		}
		for round := range rounds {
			for _, c := range b.contenders(s) {
				all = append(all, step{s, c, b.brokerOf(s), measuring, round, rounds, s.options})
			}
		}
		// For the CPU profile, there is one more round, which is not measured.
		wantsProfile := b.ProfileDir != "" && !s.IsHerd()
		if i := slices.IndexFunc(b.contenders(s), b.isFirst); wantsProfile && i >= 0 {
			options := s.options
			options.CPUProfile = filepath.Join(b.ProfileDir, s.Name+".pprof")
			all = append(all, step{scenario: s, contender: b.contenders(s)[i], broker: b.brokerOf(s), kind: profiling, options: options})
		}
	}
	return all
}

// brokerOf returns the broker to which the clients of a scenario connect.
func (b Bench) brokerOf(s Scenario) Contender {
	i := slices.IndexFunc(b.Contenders, func(c Contender) bool { return c.Kind == Streams && c.Name == s.streamsAt })
	return b.Contenders[max(i, 0)]
}

// rounds returns the number of measured rounds of a scenario.
func (b Bench) rounds(s Scenario) int {
	switch {
	case s.maxRounds == 0:
		return b.Rounds
	case b.Quick:
		return 1
	}
	return min(b.Rounds, s.maxRounds)
}

// isFirst reports whether c has the name of the first contender. Only such contenders are profiled.
func (b Bench) isFirst(c Contender) bool { return c.Name == b.Contenders[0].Name }

// contenders returns the contenders that can take part in a scenario.
func (b Bench) contenders(s Scenario) []Contender {
	return slices.DeleteFunc(slices.Clone(b.Contenders), func(c Contender) bool {
		return !slices.Contains(s.kinds, c.Kind) || c.Roles != nil && !slices.Contains(c.Roles, s.options.Role)
	})
}

// startCost is about the time that a contender takes to start and stop.
const startCost = 150 * time.Millisecond

// Length returns about how long the run will take.
func (b Bench) Length() time.Duration {
	b = b.withDefaults()
	var all time.Duration
	for _, s := range b.plan() {
		all += s.estimate(b.timing())
	}
	return all
}

// estimate returns about how long the step takes.
func (s step) estimate(t timing) time.Duration {
	d := startCost
	if s.contender.Kind == Client {
		d += startCost // for the client's broker
	}
	if s.scenario.extraTime != nil {
		d += s.scenario.extraTime(t)
	}
	if s.kind != verifying {
		d += t.warm + t.window
	}
	return d
}
