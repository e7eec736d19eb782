//go:build slow

// Package serversettings_test measures two settings that end a dead server's share of a queue group, and their prices.
// It uses only nats-server and nats.go, and prints the measurements for docs/dev/LAB.md.
//
//	VIGIL_TEST=long go test -tags slow -v -timeout 30m ./internal/lab/serversettings
package serversettings_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

func TestMain(m *testing.M) { cluster.Main(m, len(settings)*len(links)) }

// runs is the number of clusters for each setting and link.
const runs = 3

type setting struct {
	name       string
	cluster    string // for the block "cluster" of nats-server
	tcpRetries int
}

var settings = []setting{
	{name: "defaults", tcpRetries: 15},
	{name: "route pings", tcpRetries: 15, cluster: `ping_interval: "1s", ping_max: 2`},
	{name: "tcp_retries2 = 3", tcpRetries: 3},
}

// links has the impairments of the server that fails. They apply in each direction, to its routes and its clients.
var links = []fault.Impairment{
	{},
	{Loss: 0.01},
	{Loss: 0.05},
	{Delay: 50 * time.Millisecond},
	{Delay: 50 * time.Millisecond, Loss: 0.01},
	{Delay: 50 * time.Millisecond, Loss: 0.05},
}

func describe(link fault.Impairment) string {
	return fmt.Sprintf("%g %% lost, round trip %d ms", 100*link.Loss, 2*link.Delay.Milliseconds())
}

// value is one result of a run.
type value struct {
	name   string
	number float64
}

func TestSettings(t *testing.T) {
	testenv.NeedLong(t)
	for _, link := range links {
		t.Run(describe(link), func(t *testing.T) {
			t.Parallel()
			results := make([][runs][]value, len(settings))
			t.Cleanup(func() { t.Log(table(link, results)) }) // after the parallel subtests
			for i, s := range settings {
				t.Run(s.name, func(t *testing.T) {
					t.Parallel()
					for run := range runs {
						t.Run(fmt.Sprint(run), func(t *testing.T) { results[i][run] = measure(t, s, link) })
					}
				})
			}
		})
	}
}

// table has a column for each setting, with the median of the runs and their range.
func table(link fault.Impairment, results [][runs][]value) string {
	var names []string
	numbers := map[string][][]float64{} // by name and setting
	for i, result := range results {
		for _, v := range slices.Concat(result[:]...) {
			if numbers[v.name] == nil {
				names = append(names, v.name)
				numbers[v.name] = make([][]float64, len(settings))
			}
			numbers[v.name][i] = append(numbers[v.name][i], v.number)
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, "\n%-40s", describe(link))
	for _, s := range settings {
		fmt.Fprintf(&b, "%22s", s.name)
	}
	for _, name := range names {
		fmt.Fprintf(&b, "\n%-40s", name)
		for _, all := range numbers[name] {
			fmt.Fprintf(&b, "%22s", medianAndRange(all))
		}
	}
	return b.String()
}

func medianAndRange(all []float64) string {
	if len(all) == 0 {
		return "not run"
	}
	slices.Sort(all)
	return fmt.Sprintf("%.3g (%.3g to %.3g)", all[len(all)/2], all[0], all[len(all)-1])
}
