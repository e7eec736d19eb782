//go:build slow

package monitoring

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"vigil/health"
	"vigil/internal/testenv"
)

// variables gives values to Grafana's variables.
var variables = strings.NewReplacer("$__rate_interval", "1m", "$__range", "6h", "$job", ".*", "$name", ".*")

// dashboardQueries returns the queries of the dashboard's panels and variables, with values for Grafana's variables.
func dashboardQueries(t *testing.T) (queries []string) {
	t.Helper()
	var file struct {
		Panels     []struct{ Targets []struct{ Expr string } }
		Templating struct {
			List []struct{ Type, Query string }
		}
	}
	testenv.Must(t, json.Unmarshal([]byte(readFile(t, dashboard)), &file))
	for _, panel := range file.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, variables.Replace(target.Expr))
		}
	}
	labelValues := regexp.MustCompile(`^label_values\((.*), \w+\)$`) // Grafana's function, around a query
	for _, variable := range file.Templating.List {
		if variable.Type == "query" {
			queries = append(queries, variables.Replace(labelValues.ReplaceAllString(variable.Query, "$1")))
		}
	}
	if len(queries) < 10 {
		t.Fatalf("the dashboard has %d queries", len(queries))
	}
	return queries
}

func TestDashboardUsesExistingMetrics(t *testing.T) {
	answer := httptest.NewRecorder()
	health.Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	selector := regexp.MustCompile(`([a-z_]\w*)(?:\{|$)`)
	for _, query := range dashboardQueries(t) {
		names := selector.FindAllStringSubmatch(query, -1)
		if len(names) == 0 {
			t.Errorf("%s names no metric", query)
		}
		for _, name := range names {
			isFromPrometheus := name[1] == "ALERTS" || name[1] == "up"
			if !isFromPrometheus && !strings.Contains(answer.Body.String(), "# TYPE "+name[1]+" ") {
				t.Errorf("%s: there is no metric %s", query, name[1])
			}
		}
	}
}

// Prometheus can parse the dashboard's queries. Its tool reads queries only as parts of rules.
func TestDashboardWithPromtool(t *testing.T) {
	text := "groups:\n- name: dashboard\n  rules:\n"
	for i, query := range dashboardQueries(t) {
		text += fmt.Sprintf("  - {record: query%d, expr: %q}\n", i, query)
	}
	file := filepath.Join(t.TempDir(), "queries.yml")
	testenv.Must(t, os.WriteFile(file, []byte(text), 0o600))
	promtool(t, "check", "rules", file)
}

// tile is a panel that shows numbers.
type tile struct {
	Type, Title string
	Targets     []struct{ Expr, LegendFormat string }
	FieldConfig struct {
		Defaults struct {
			NoValue    string
			Thresholds struct{ Steps []struct{ Color string } }
		}
	}
}

func readTiles(t *testing.T) []tile {
	var file struct{ Panels []tile }
	testenv.Must(t, json.Unmarshal([]byte(readFile(t, dashboard)), &file))
	return slices.DeleteFunc(file.Panels, func(panel tile) bool { return panel.Type != "stat" })
}

// testQueries runs a test for promtool, which lacks only its rules.
func testQueries(t *testing.T, test string) {
	rules := testenv.MustGet[string](t)(filepath.Abs(clientRules))
	path := filepath.Join(t.TempDir(), "tile.yml")
	testenv.Must(t, os.WriteFile(path, fmt.Appendf(nil, "rule_files: [%q]\n%s", rules, test), 0o600))
	promtool(t, "test", "rules", path)
}

// The only program was healthy, and is no longer scraped.
func TestNoTileIsGreenWithoutData(t *testing.T) {
	t.Parallel()
	test := `tests:
  - interval: 1m
    input_series:
      - {series: 'vigil_client_connected{job="j"}', values: 1x4 stale}
      - {series: 'vigil_client_protected{job="j"}', values: 1x4 stale}
      - {series: 'vigil_client_losses_total{job="j"}', values: 0x4 stale}
      - {series: 'vigil_client_dropped_messages_total{job="j"}', values: 0x4 stale}
    promql_expr_test:
`
	for _, tile := range readTiles(t) {
		// Grafana shows a missing value in the color of the first step.
		if style := tile.FieldConfig.Defaults; style.NoValue != "No data" || style.Thresholds.Steps[0].Color != "gray" {
			t.Errorf("%s: %+v", tile.Title, style)
		}
		for _, target := range tile.Targets {
			test += fmt.Sprintf("      - {expr: %q, eval_time: 6m, exp_samples: []}\n", variables.Replace(target.Expr))
		}
	}
	testQueries(t, test)
}

// Programs are in trouble, although none has lost its server. The first tile shows their alerts and failed scrapes, and no others.
func TestFirstTileShowsAlertsAndFailedScrapes(t *testing.T) {
	t.Parallel()
	const test = `tests:
  - interval: 1m
    input_series:
      - {series: 'ALERTS{alertname="Other",alertstate="firing",severity="critical",job="db",instance="db"}', values: 1x20}
      - {series: 'up{job="j",instance="down"}', values: 1x4 0x15}
      - {series: 'vigil_client_connected{job="j",instance="down",client="guard"}', values: 1x4 stale}
      - {series: 'vigil_client_connected{job="j",instance="hangs",client="subscriber"}', values: 1x20}
      - {series: 'vigil_client_hangs_for_seconds{job="j",instance="hangs",client="subscriber"}', values: 0x4 60+60x15}
      - {series: 'vigil_client_connected{job="j",instance="replay",client="subscriber"}', values: 1x20}
      - {series: 'vigil_client_replay_failed{job="j",instance="replay",client="subscriber"}', values: 0x4 1x15}
      - {series: 'up{job="j",instance="missing"}', values: 1x20}
      - {series: 'vigil_client_connected{job="j",instance="missing",client="proxy"}', values: 1x20}
      - {series: 'vigil_proxy_clients{job="j",instance="missing"}', values: 1x4 0x15}
      - {series: 'up{job="j",instance="new"}', values: _x4 0x15}
      - {series: 'vigil_client_connected{job="j",instance="healthy",name="healthy"}', values: 1x20}
      - {series: 'up{job="db",instance="db"}', values: 0x20}
      - {series: 'vigil_client_protected{job="j",instance="replay",client="subscriber"}', values: 1x4 0x15}
    promql_expr_test:
      - {expr: &critical %q, eval_time: 3m, exp_samples: []}
      - {expr: &warnings %q, eval_time: 3m, exp_samples: []}
      - {expr: &failed %q, eval_time: 3m, exp_samples: []}
      - {expr: *warnings, eval_time: 15m, exp_samples: [{labels: '{alertname="Unprotected"}', value: 1}]}
      - {expr: *failed, eval_time: 5m, exp_samples: [{labels: '{}', value: 2}]}
      - {expr: %q, eval_time: 15m, exp_samples: []}
      - expr: *critical
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ProgramDown"}', value: 1}
          - {labels: '{alertname="ProgramHangs"}', value: 1}
          - {labels: '{alertname="ProgramMissing"}', value: 1}
          - {labels: '{alertname="ProgramNeverStarted"}', value: 1}
          - {labels: '{alertname="ReplayFailed"}', value: 1}
`
	queries := map[string]string{} // by legend
	var ofHealthy []string         // the queries if only a healthy program is selected
	for _, target := range readTiles(t)[0].Targets {
		queries[target.LegendFormat] = variables.Replace(target.Expr)
		ofHealthy = append(ofHealthy, variables.Replace(strings.ReplaceAll(target.Expr, "$name", "healthy"))+" > 0")
	}
	testQueries(t, fmt.Sprintf(test, queries["{{alertname}}"], queries["warning: {{alertname}}"], queries["failed scrapes"], strings.Join(ofHealthy, " or ")))
}
