package collector_test

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"vigil/connection"
	"vigil/health"
	"vigil/health/collector"
)

// fixed is a client whose report changes only if the test changes it.
type fixed struct{ report connection.Report }

func (f *fixed) Report() connection.Report { return f.report }

// causeLast matches labels that end with the cause. A registry sorts labels by name; their order has no meaning.
var causeLast = regexp.MustCompile(`\{(.*),(cause="\w+")\}`)

// A pedantic registry accepts the Collector, and returns the same metrics as the handler.
func TestSameAsHandler(t *testing.T) {
	busy := &fixed{connection.Report{
		Client: "subscriber", Name: "orders", Suspicions: 3, Deaf: 1500 * time.Millisecond, Pending: 4, Overflowed: 5,
		Status: connection.Status{State: connection.StateConnected, Protection: connection.Protected, RTT: time.Millisecond},
		Stats:  connection.Stats{InMessages: 6, InBytes: 1 << 40},
		Losses: map[connection.Cause]int64{connection.CauseHostGone: 2, connection.CauseFrozen: 0},
	}}
	clients := []connection.Reporter{busy}
	for _, name := range []string{"", "", "x\n\"\\\xff", "x\n\"\\\xfe"} {
		clients = append(clients, &fixed{connection.Report{Client: "guard", Name: name}})
	}
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(collector.New(clients...))
	for range 2 { // each scrape has current values
		answer := httptest.NewRecorder()
		health.Handler(clients...).ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		sorted := causeLast.ReplaceAllString(answer.Body.String(), "{$2,$1}")
		if err := testutil.GatherAndCompare(registry, strings.NewReader(sorted)); err != nil {
			t.Error(err)
		}
		busy.report.Suspicions++
	}
	if problems, err := testutil.GatherAndLint(registry); err != nil || len(problems) > 0 {
		t.Errorf("%v, %v", problems, err)
	}
}

// A registry refuses a second Collector, unless a label distinguishes the two.
func TestTwoCollectors(t *testing.T) {
	client := &fixed{connection.Report{Client: "guard"}}
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(collector.New(client))
	if err := registry.Register(collector.New(client)); err == nil {
		t.Error("the registry has accepted the same metrics twice")
	}
	registry = prometheus.NewPedanticRegistry()
	for _, part := range []string{"a", "b"} {
		prometheus.WrapRegistererWith(prometheus.Labels{"part": part}, registry).MustRegister(collector.New(client))
	}
	if n, err := testutil.GatherAndCount(registry, "vigil_client_connected"); n != 2 || err != nil {
		t.Errorf("%d series, %v", n, err)
	}
}
