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
	"strings"
	"testing"

	"vigil/health"
	"vigil/internal/testenv"
)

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
	values := strings.NewReplacer("$__rate_interval", "1m", "$__range", "6h", "$job", ".*", "$name", ".*")
	for _, panel := range file.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, values.Replace(target.Expr))
		}
	}
	labelValues := regexp.MustCompile(`^label_values\((.*), \w+\)$`) // Grafana's function, around a query
	for _, variable := range file.Templating.List {
		if variable.Type == "query" {
			queries = append(queries, values.Replace(labelValues.ReplaceAllString(variable.Query, "$1")))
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
			isFromPrometheus := name[1] == "ALERTS"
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

// Four programs are in trouble, although none has lost its server. The first tile names their alerts, and no others.
func TestFirstTileNamesCriticalAlerts(t *testing.T) {
	const test = `rule_files: [%q]
tests:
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
    promql_expr_test:
      - {expr: &tile %q, eval_time: 3m, exp_samples: []}
      - expr: *tile
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ProgramDown"}', value: 1}
          - {labels: '{alertname="ProgramHangs"}', value: 1}
          - {labels: '{alertname="ProgramMissing"}', value: 1}
          - {labels: '{alertname="ReplayFailed"}', value: 1}
`
	var file struct {
		Panels []struct {
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	testenv.Must(t, json.Unmarshal([]byte(readFile(t, dashboard)), &file))
	query := ""
	for _, target := range file.Panels[0].Targets {
		if target.LegendFormat == "{{alertname}}" {
			query = strings.NewReplacer("$job", ".*", "$name", ".*").Replace(target.Expr)
		}
	}
	if query == "" {
		t.Fatal("the first tile shows no names of alerts")
	}
	rules := testenv.MustGet[string](t)(filepath.Abs(clientRules))
	path := filepath.Join(t.TempDir(), "tile.yml")
	testenv.Must(t, os.WriteFile(path, fmt.Appendf(nil, test, rules, query), 0o600))
	promtool(t, "test", "rules", path)
}
