//go:build slow

package bench

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"slices"
	"testing"

	"github.com/jedib0t/go-pretty/v6/text"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// example returns results with everything that a report can show.
func example() (Bench, []Result) {
	b := Bench{Contenders: []Contender{
		{Name: "vigil"}, {Name: "nats-server"}, {Name: "relay", Kind: Bytes},
		{Name: "vigil", Kind: Client}, {Name: "nats.go", Kind: Client},
	}}
	flow := Scenario{Name: "1-to-1-128B", Counts: "deliveries"}
	client, publish := Scenario{Name: "client-receive", Counts: "messages"}, Scenario{Name: "client-publish", Counts: "messages"}
	library := func(perSecond, cpu, allocs float64) *scenarioResults {
		s := noSample()
		s.perSecond, s.cpu, s.allocs = perSecond, cpu, allocs
		return &scenarioResults{samples: []sample{s}}
	}
	latency := Scenario{Name: "request-reply", Counts: "requests"}
	at := func(perSecond, cpu, p50, p99, peak, each float64) sample {
		s := noSample()
		s.perSecond, s.cpu, s.p50, s.p99, s.peak, s.each = perSecond, cpu, p50, p99, peak, each
		return s
	}
	return b, []Result{
		newResult(flow, "vigil", &scenarioResults{samples: []sample{
			at(5e6, 0.15, unknown, unknown, 32<<10, unknown), at(6e6, 0.14, unknown, unknown, 33<<10, unknown), at(5.5e6, 0.16, unknown, unknown, 32<<10, unknown)}}),
		newResult(flow, "nats-server", &scenarioResults{samples: []sample{at(1.4e6, 0.82, unknown, unknown, 36<<10, unknown), at(1.2e6, 1.42, unknown, unknown, 36<<10, unknown)}}),
		newResult(flow, "relay", &scenarioResults{samples: []sample{at(1.23e7, 0.0589, unknown, unknown, 31<<10, unknown)}}),
		newResult(latency, "vigil", &scenarioResults{samples: []sample{at(15_000, 9.12, 51, 120.4, 30<<10, 3.5)}}),
		newResult(latency, "nats-server", &scenarioResults{samples: []sample{at(987, unknown, 110, 1234, unknown, 43.5)}}),
		newResult(latency, "other", &scenarioResults{err: errors.New("request-reply on other, round 1 of 5: stalled")}),
		newResult(client, "vigil", library(3.1e6, 0.2, 0.052)),
		newResult(client, "nats.go", library(1.9e6, 0.41, 3)),
		newResult(publish, "vigil", library(5e6, 0.08, 0)),
		newResult(publish, "vigil resend", library(4e6, 0.1, 0)),
		newResult(publish, "nats.go", library(5e6, 0.09, 0)),
	}
}

func TestReport(t *testing.T) {
	text.DisableColors()
	b, results := example()
	ratios := slices.Concat(Ratios(results, "vigil", "nats-server"), Ratios(results, "vigil", "nats.go"),
		Ratios(results, "vigil resend", "nats.go"), Ratios(results, "vigil resend", "vigil"))
	var table, json bytes.Buffer
	WriteTable(&table, results, ratios)
	WriteNotes(&table, b, results, ratios)
	golden(t, "testdata/report.txt", table.Bytes())
	if err := WriteJSON(&json, results, ratios); err != nil {
		t.Fatal(err)
	}
	golden(t, "testdata/report.json", json.Bytes())
	if err := Failure(results); err == nil || err.Error() != "bench: request-reply on other, round 1 of 5: stalled" {
		t.Errorf("failure %v", err)
	}
}

func golden(t *testing.T, file string, got []byte) {
	t.Helper()
	if *update {
		if err := os.WriteFile(file, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s differs (-update rewrites it); got:\n%s", file, got)
	}
}
