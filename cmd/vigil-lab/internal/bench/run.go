package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
)

// Bench is one run of the benchmark. Fields with their zero value get a default.
type Bench struct {
	// Contenders are the brokers and clients to measure. The first one must be a broker. The clients connect to it, and
	// ratios compare it with the second contender.
	Contenders []Contender
	// Scenarios are the scenarios to run, see [Choose].
	Scenarios []Scenario
	// Rounds is the number of measured rounds per scenario and contender. Scenarios that repeat their measurement
	// within a round have fewer. 0 means 5, or 3 in a quick run.
	Rounds int
	// Quick makes all parts shorter.
	Quick bool
	// Connections is the maximum number of idle connections. 0 means 15,000, or 2000 in a quick run. It is also the number
	// of clients that reconnect at the same time; for them, 0 means 2000. Subscriptions is the number of subscriptions in
	// the scenario that measures them. 0 means a million.
	Connections, Subscriptions int
	herd                       int // how many clients reconnect at the same time; set by withDefaults
	// ProfileDir is the directory for CPU profiles: one for each scenario, from a round that is not measured. If it is
	// empty, there are no profiles. Only contenders with the name of the first one are profiled, such as the broker and
	// the client library that are both called "vigil".
	ProfileDir string
	// StoreDir is the directory for streams. Each broker gets a directory in it, which is removed afterwards.
	StoreDir string
	// OnStep is called before every step. It may be nil.
	OnStep func(Step)
}

// Step is a step of a run that is about to begin.
type Step struct {
	// Done is the estimated time of the earlier steps. All is the estimated time of the whole run, as in [Bench.Length].
	Done, All           time.Duration
	Scenario, Contender string
	// What is the purpose of the step: "verifying", "round 2 of 5" or "profiling".
	What string
}

// Defaults of full and of quick runs.
const (
	fullRounds           = 5
	quickRounds          = 3
	fullConnections      = 15_000
	quickConnections     = 2000
	defaultSubscriptions = 1_000_000
)

// quickBudget limits quick runs on slow machines. After this time, scenarios that have a result get no more rounds.
const quickBudget = 38 * time.Second

func (b Bench) withDefaults() Bench {
	if b.herd = b.Connections; b.herd == 0 {
		b.herd = herdSize
	}
	if b.Rounds == 0 {
		b.Rounds = fullRounds
		if b.Quick {
			b.Rounds = quickRounds
		}
	}
	if b.Connections == 0 {
		b.Connections = fullConnections
		if b.Quick {
			b.Connections = quickConnections
		}
	}
	if b.Subscriptions == 0 {
		b.Subscriptions = defaultSubscriptions
	}
	if b.OnStep == nil {
		b.OnStep = func(Step) {}
	}
	return b
}

// timing returns the times and sizes of a round. The caller must have called withDefaults.
func (b Bench) timing() timing {
	if b.Quick {
		return timing{
			warm: 100 * time.Millisecond, window: 250 * time.Millisecond, bytes: 8 << 20, messages: 50_000,
			connections: b.Connections, herd: b.herd, pings: time.Second, subscriptions: b.Subscriptions, stall: load.SetupTimeout,
		}
	}
	return timing{
		warm: 250 * time.Millisecond, window: 800 * time.Millisecond, bytes: 64 << 20, messages: 200_000,
		connections: b.Connections, herd: b.herd, pings: 2 * time.Second, subscriptions: b.Subscriptions, stall: load.SetupTimeout,
	}
}

// scenarioResults has the results of one contender in one scenario: a sample for each measured round.
type scenarioResults struct {
	samples []sample
	err     error
}

// Run runs all scenarios. If a contender fails in a scenario, its remaining rounds there are skipped, and its Result has
// the error. Run itself returns an error only if ctx ends.
func (b Bench) Run(ctx context.Context) ([]Result, error) {
	b = b.withDefaults()
	plan, length := b.plan(), b.Length()
	began, estimated := time.Now(), time.Duration(0)
	byContender := make(map[[2]string]*scenarioResults) // by the names of scenario and contender
	for _, s := range plan {
		key := [2]string{s.scenario.Name, s.contender.Name}
		if byContender[key] == nil {
			byContender[key] = &scenarioResults{}
		}
		b.OnStep(Step{Done: estimated, All: length, Scenario: s.scenario.Name, Contender: s.contender.Name, What: s.describe()})
		estimated += s.estimate(b.timing())
		isRepeat := s.kind == measuring && s.round > 0
		if b.Quick && isRepeat && time.Since(began) > quickBudget {
			continue // fewer rounds; Result.Rounds has their number
		}
		byContender[key].run(ctx, s, b.timing())
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	var results []Result
	for _, s := range b.Scenarios {
		for _, c := range b.contenders(s) {
			results = append(results, newResult(s, c.Name, byContender[[2]string{s.Name, c.Name}]))
		}
	}
	return results, nil
}

// run runs a step and keeps its sample. It does nothing if an earlier step failed.
func (m *scenarioResults) run(ctx context.Context, s step, t timing) {
	if m.err != nil {
		return
	}
	got, err := s.run(ctx, t)
	switch {
	case err != nil:
		m.err = fmt.Errorf("%s on %s, %s: %w", s.scenario.Name, s.contender.Name, s.describe(), err)
	case s.kind == measuring:
		m.samples = append(m.samples, got)
	}
}

// run starts the contender's process, verifies or measures the contender, and ends the process.
func (s step) run(ctx context.Context, timing timing) (got sample, err error) {
	if s.contender.Kind == Herding {
		return s.contender.playHerd(ctx, s.options, timing)
	}
	if s.scenario.Stores() {
		if s.options.StoreDir, err = os.MkdirTemp(s.options.StoreDir, "vigil-bench-"); err != nil {
			return got, err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(s.options.StoreDir)) }()
	}
	if s.contender.Kind == Client {
		broker, err := s.broker.start(ctx, Options{StoreDir: s.options.StoreDir})
		if err != nil {
			return got, fmt.Errorf("its broker: %w", err)
		}
		defer broker.process.Kill()
		s.options.Broker = broker.process.URL()
	}
	t, err := s.contender.start(ctx, s.options)
	if err != nil {
		return got, err
	}
	defer func() { err = errors.Join(err, t.stop(s.options)) }()
	if s.kind == verifying {
		return got, s.scenario.verify(ctx, t, timing)
	}
	got, err = s.scenario.measure(ctx, t, timing)
	select {
	case <-t.process.Done():
		// The load generator only saw a closed connection. The process's own error is the cause.
		err = fmt.Errorf("its process ended: %w", errors.Join(t.process.Err(), err))
	default:
	}
	return got, err
}
