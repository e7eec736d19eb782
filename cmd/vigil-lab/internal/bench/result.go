package bench

import (
	"errors"
	"fmt"
)

// Result is the result of a contender in a scenario. A value is nil if it does not apply, or is not known on this
// system.
type Result struct {
	Scenario Scenario
	Broker   string
	Rounds   int
	// PerSecond is the number of operations per second. [Scenario.Counts] has their name, such as "deliveries".
	PerSecond *Summary
	// CPU is the contender's CPU time for an operation, in microseconds.
	CPU *Summary
	// P50 and P99 are percentiles of the latency, in microseconds.
	P50, P99 *Summary
	// Peak is the maximum memory of the contender's process, in KiB.
	Peak *Summary
	// Size is the number of connections or subscriptions, and Each the memory for one of them, in KiB.
	Size, Each *Summary
	// Allocs is the number of a client's heap allocations for an operation.
	Allocs *Summary
	// Herd describes how thousands of clients reconnected in the last round. It is nil in other scenarios.
	Herd *Herd
	// Err is the error that ended the contender's rounds, or nil.
	Err error
}

// newResult combines the rounds in m to a Result.
func newResult(s Scenario, broker string, m *scenarioResults) Result {
	r := Result{Scenario: s, Broker: broker, Rounds: len(m.samples), Err: m.err}
	for _, field := range []struct {
		summary **Summary
		value   func(sample) float64
	}{
		{&r.PerSecond, func(s sample) float64 { return s.perSecond }},
		{&r.CPU, func(s sample) float64 { return s.cpu }},
		{&r.P50, func(s sample) float64 { return s.p50 }},
		{&r.P99, func(s sample) float64 { return s.p99 }},
		{&r.Peak, func(s sample) float64 { return s.peak }},
		{&r.Size, func(s sample) float64 { return s.size }},
		{&r.Each, func(s sample) float64 { return s.each }},
		{&r.Allocs, func(s sample) float64 { return s.allocs }},
	} {
		all := make([]float64, len(m.samples))
		for i, s := range m.samples {
			all[i] = field.value(s)
		}
		*field.summary = summarize(all)
	}
	if last := len(m.samples) - 1; last >= 0 {
		r.Herd = m.samples[last].herd
	}
	return r
}

// noisy is the largest difference between the rounds at which their median is still reliable, as a share of the median.
const noisy = 0.3

// Noisy reports whether the rounds differ so much that the median is not reliable.
func (r Result) Noisy() bool {
	// The first of these values that was measured is the main result of the scenario.
	for _, s := range []*Summary{r.CPU, r.Each, r.PerSecond} {
		if s != nil {
			return s.noise() > noisy
		}
	}
	return false
}

// Ratio compares the medians of the contenders Of and To in a scenario. A ratio of 2 means that Of is twice as good: half
// the CPU time, or twice the rate. A ratio is nil if one of the medians is missing.
type Ratio struct {
	Scenario   string   `json:"scenario"`
	Of         string   `json:"ratio_of"`
	To         string   `json:"ratio_to"`
	CPU        *float64 `json:"ratio_cpu"`
	Throughput *float64 `json:"ratio_throughput"`
	P50        *float64 `json:"ratio_p50"`
	P99        *float64 `json:"ratio_p99"`
	Memory     *float64 `json:"ratio_memory"`
}

// Ratios compares the contenders that are named ours and theirs, in every scenario that both finished.
func Ratios(results []Result, ours, theirs string) []Ratio {
	var all []Ratio
	for _, a := range results {
		for _, b := range results {
			isPair := a.Broker == ours && b.Broker == theirs && a.Scenario.Name == b.Scenario.Name
			if !isPair || a.Err != nil || b.Err != nil {
				continue
			}
			all = append(all, Ratio{
				Scenario: a.Scenario.Name, Of: ours, To: theirs,
				CPU: quotient(b.CPU, a.CPU), Throughput: quotient(a.PerSecond, b.PerSecond),
				P50: quotient(b.P50, a.P50), P99: quotient(b.P99, a.P99), Memory: quotient(b.Each, a.Each),
			})
		}
	}
	return all
}

// quotient returns the ratio of the medians, or nil if it is not known.
func quotient(a, b *Summary) *float64 {
	if a == nil || b == nil || b.Median == 0 {
		return nil
	}
	return new(roundValue(a.Median / b.Median))
}

// Failure returns the errors of all contenders that failed in a scenario.
func Failure(results []Result) error {
	var all []error
	for _, r := range results {
		if r.Err != nil {
			all = append(all, r.Err)
		}
	}
	if len(all) > 0 {
		return fmt.Errorf("bench: %w", errors.Join(all...))
	}
	return nil
}
