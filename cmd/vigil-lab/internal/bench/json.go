package bench

import (
	"errors"
	"io"

	"vigil/cmd/vigil-lab/internal/report"
)

// jsonResult is the JSON form of a Result.
type jsonResult struct {
	Scenario  string   `json:"scenario"`
	Broker    string   `json:"broker"`
	Counts    string   `json:"counts"`
	PerSecond *float64 `json:"msgs_per_s"`
	CPU       *float64 `json:"cpu_us_per_msg"`
	P50       *float64 `json:"p50_us"`
	P99       *float64 `json:"p99_us"`
	Peak      *float64 `json:"rss_kib"`
	Each      *float64 `json:"kib_per_conn"`
	Size      *float64 `json:"size"`
	Rounds    int      `json:"rounds"`

	PerSecondSpan span `json:"msgs_per_s_span"`
	CPUSpan       span `json:"cpu_us_per_msg_span"`
	P99Span       span `json:"p99_us_span"`
	Noisy         bool `json:"noisy"`

	Allocs *float64 `json:"allocs_per_msg,omitempty"`
	Herd   *Herd    `json:"herd,omitempty"`
	Error  string   `json:"error,omitempty"`
}

// span has the minimum and maximum of the rounds. nil means that the value was not measured.
type span *[2]float64

// medianOf returns the rounded median, or nil if nothing was measured.
func medianOf(s *Summary) *float64 {
	if s == nil {
		return nil
	}
	return new(roundValue(s.Median))
}

// spanOf returns the rounded minimum and maximum, or nil if nothing was measured.
func spanOf(s *Summary) span {
	if s == nil {
		return nil
	}
	return &[2]float64{roundValue(s.Min), roundValue(s.Max)}
}

func (r Result) json() jsonResult {
	j := jsonResult{
		Scenario: r.Scenario.Name, Broker: r.Broker, Counts: r.Scenario.Counts, Rounds: r.Rounds,
		PerSecond: medianOf(r.PerSecond), CPU: medianOf(r.CPU), P50: medianOf(r.P50), P99: medianOf(r.P99),
		Peak: medianOf(r.Peak), Each: medianOf(r.Each), Size: medianOf(r.Size),
		PerSecondSpan: spanOf(r.PerSecond), CPUSpan: spanOf(r.CPU), P99Span: spanOf(r.P99), Noisy: r.Noisy(),
		Allocs: medianOf(r.Allocs), Herd: r.Herd,
	}
	if r.Err != nil {
		j.Error = r.Err.Error()
	}
	return j
}

// WriteJSON writes one JSON object a line: first the results, then the ratios.
func WriteJSON(w io.Writer, results []Result, ratios []Ratio) error {
	var written []jsonResult
	for _, r := range results {
		written = append(written, r.json())
	}
	return errors.Join(report.WriteJSON(w, written), report.WriteJSON(w, ratios))
}
