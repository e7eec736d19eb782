//go:build slow

package monitoring

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
)

const scrapeInterval = 20 * time.Second

// scrape has the values of a program's metrics, by their names with labels.
type scrape map[string]float64

// sum adds up the series that begin with prefix.
func (s scrape) sum(prefix string) (sum float64) {
	for series, value := range s {
		if strings.HasPrefix(series, prefix) {
			sum += value
		}
	}
	return sum
}

// recording collects the metrics of a real program for promtool. The rules wait for minutes, and a test cannot. So each real
// scrape stands for a span of time, in which only the metrics that are clocks advance.
type recording struct {
	t       *testing.T
	job     string
	handler http.Handler // nil while the program is down
	skipped float64      // the seconds that were added to the program's life
	scrapes []scrape

	hasDeadSibling bool          // the job has a second instance, which never answers
	enduredAt      time.Duration // when a fault had kept messages away for enduring, or 0
}

func (r *recording) scrape() scrape {
	if r.handler == nil {
		return scrape{"up": 0}
	}
	w, s := httptest.NewRecorder(), scrape{"up": 1}
	r.handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for line := range strings.Lines(w.Body.String()) {
		if i := strings.LastIndexByte(line, ' '); line[0] != '#' {
			s[line[:i]] = testenv.MustGet[float64](r.t)(strconv.ParseFloat(strings.TrimSpace(line[i:]), 64))
		}
	}
	return s
}

// await returns the first scrape in which each of these metrics is above 0, or is 0 if "no " comes before its name.
func (r *recording) await(metrics ...string) (s scrape) {
	r.t.Helper()
	testenv.Eventually(r.t, strings.Join(metrics, ", "), func() bool {
		s = r.scrape()
		return !slices.ContainsFunc(metrics, func(name string) bool {
			name, wantsZero := strings.CutPrefix(name, "no ")
			return (s.sum("vigil_"+name) == 0) != wantsZero
		})
	})
	return s
}

// keep records that the state of await lasts for d.
func (r *recording) keep(d time.Duration, metrics ...string) {
	r.t.Helper()
	first := r.await(metrics...)
	for at := time.Duration(0); at < d; at += scrapeInterval {
		s := maps.Clone(first)
		for series, value := range s {
			switch {
			case value > 0 && strings.Contains(series, "_for_seconds{"):
				s[series] += at.Seconds()
			case strings.Contains(series, "_uptime_seconds{"):
				s[series] += at.Seconds() + r.skipped
			}
		}
		r.scrapes = append(r.scrapes, s)
	}
	r.skipped += d.Seconds()
}

// endure is keep for a fault that keeps messages away.
func (r *recording) endure(metrics ...string) {
	r.t.Helper()
	r.endureSteps(func() { r.keep(enduring, metrics...) })
}

// endureSteps is endure for a fault whose metrics change. Each step must record some time.
func (r *recording) endureSteps(step func()) {
	for start := r.end(); r.end()-start < enduring; {
		step()
	}
	r.enduredAt = r.end()
}

// end returns the time of the last scrape.
func (r *recording) end() time.Duration { return time.Duration(len(r.scrapes)-1) * scrapeInterval }

// check runs the rules. fired has all alerts that must fire at some time. lasting has those that fire at the end of endure.
// If the fault has no end, they also fire at the end of the recording. No other alert may then be firing or pending.
func (r *recording) check(fired, lasting string) {
	r.t.Helper()
	var b strings.Builder
	rules := testenv.MustGet[string](r.t)(filepath.Abs(clientRules))
	fmt.Fprintf(&b, "rule_files: [%q]\nevaluation_interval: %v\ntests:\n- interval: %[2]v\n  input_series:\n", rules, scrapeInterval)
	all := scrape{}
	for _, s := range r.scrapes {
		maps.Copy(all, s)
	}
	for series := range all {
		name, labels, _ := strings.Cut(strings.TrimSuffix(series, "}"), "{")
		fmt.Fprintf(&b, "  - {series: '%s{job=%q,instance=\"app\",%s}', values: '%s'}\n", name, r.job, labels, r.values(series))
	}
	if r.hasDeadSibling {
		fmt.Fprintf(&b, "  - {series: 'up{job=%q,instance=\"new\"}', values: 0x%d}\n", r.job, len(r.scrapes))
	}
	b.WriteString("  promql_expr_test:\n")
	expect := func(query string, at time.Duration, alerts string) {
		fmt.Fprintf(&b, "  - expr: 'group by (alertname) (%s)'\n    eval_time: %vs\n    exp_samples:\n", query, at.Seconds())
		for alert := range strings.FieldsSeq(alerts) {
			fmt.Fprintf(&b, "    - {labels: '{alertname=%q}', value: 1}\n", alert)
		}
	}
	expect(`last_over_time(ALERTS{alertstate="firing"}[1d])`, r.end(), fired)
	if r.enduredAt > 0 {
		expect(`ALERTS{alertstate="firing"}`, r.enduredAt, lasting)
	}
	if isRepaired := r.enduredAt > 0 && r.enduredAt < r.end(); isRepaired {
		lasting = ""
	}
	expect("ALERTS", r.end(), lasting)
	file := filepath.Join(r.t.TempDir(), "test.yml")
	testenv.Must(r.t, os.WriteFile(file, []byte(b.String()), 0o600))
	promtool(r.t, "test", "rules", file)
}

func (r *recording) values(series string) string {
	values := make([]string, len(r.scrapes))
	for i, s := range r.scrapes {
		values[i] = "stale"
		if value, ok := s[series]; ok {
			values[i] = strconv.FormatFloat(value, 'f', -1, 64)
		}
	}
	return strings.Join(values, " ")
}
