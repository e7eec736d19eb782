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

	Allocs    *float64 `json:"allocs_per_msg,omitempty"`
	Worst     *float64 `json:"worst_second,omitempty"`
	CalmWorst *float64 `json:"calm_worst_second,omitempty"`
	CalmP99   *float64 `json:"calm_p99_us,omitempty"`
	Seconds   []Second `json:"seconds,omitempty"`
	RateShare *float64 `json:"rate_share,omitempty"`
	Burst     *float64 `json:"burst_msgs,omitempty"`
	InTime    *int     `json:"in_time,omitempty"`
	P50Span   span     `json:"p50_us_span,omitempty"`
	Herd      *Herd    `json:"herd,omitempty"`
	Error     string   `json:"error,omitempty"`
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
		Allocs: medianOf(r.Allocs),
		Worst:  medianOf(r.Worst), CalmWorst: medianOf(r.CalmWorst), CalmP99: medianOf(r.CalmP99), Seconds: r.Seconds,
		RateShare: medianOf(r.RateShare), Burst: medianOf(r.Burst),
		InTime: r.InTime, Herd: r.Herd,
	}
	if r.InTime != nil {
		j.P50Span = spanOf(r.P50)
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
