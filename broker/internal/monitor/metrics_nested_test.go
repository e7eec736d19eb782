package monitor

import (
	"regexp"
	"strings"
	"testing"

	"vigil/broker/internal/service"
)

// storageSource is a Source whose /varz has nested values.
type storageSource struct{ streamSource }

func (storageSource) Varz() *Varz {
	return &Varz{Leaf: leafVarz{Port: 7422}, SlowConsumerStats: byKind{Clients: 5}}
}

func (storageSource) Streams(service.StreamQuery) *service.StreamReport {
	r := &service.StreamReport{Config: service.StreamsConfig{MaxMemory: 30, MaxDisk: 40, Domain: "hub"}}
	r.Memory, r.Disk, r.API.Errors = 1, 2, 6
	return r
}

// The dashboard of prometheus-nats-exporter for JetStream reads the first four of these metrics.
func TestMetricsHaveNestedValues(t *testing.T) {
	m := New(Server{ID: "S", JetStream: true}, storageSource{})
	m.requestCounts["/varz"].Add(7)
	m.requestCounts["/debug/vars"].Add(8)
	text := string(m.metricsText())
	for _, want := range []string{
		`jetstream_stats_memory{server_id="S"} 1`,
		`jetstream_stats_storage{server_id="S"} 2`,
		`jetstream_config_max_memory{server_id="S"} 30`,
		`jetstream_config_max_storage{server_id="S"} 40`,
		`jetstream_config_domain{server_id="S",value="hub"} 1`,
		`slow_consumer_stats_clients{server_id="S"} 5`,
		`jetstream_stats_api_errors{server_id="S"} 6`,
		`http_req_stats_varz{server_id="S"} 7`,
		`http_req_stats_debug_vars{server_id="S"} 8`,
	} {
		if !strings.Contains(text, "\ngnatsd_varz_"+want+"\n") {
			t.Errorf("gnatsd_varz_%s is missing", want)
		}
	}
	if strings.Contains(text, "gnatsd_varz_leaf_") {
		t.Error("the metrics have the object leaf, which the exporter leaves out")
	}
}

// The paths of monitoring are a part of some names.
func TestMetricNamesAreValidAndUnique(t *testing.T) {
	valid := regexp.MustCompile(`^[a-z]+(_[a-zA-Z0-9]+)+$`)
	for _, base := range []string{"", "/my-nats/v1.2", "/café"} {
		m := New(Server{JetStream: true, Base: base}, storageSource{})
		for _, count := range m.requestCounts {
			count.Add(1)
		}
		seen := make(map[string]bool)
		for line := range strings.Lines(string(m.metricsText())) {
			if !strings.HasPrefix(line, "# TYPE ") {
				continue
			}
			name := strings.Fields(line)[2]
			if seen[name] || !valid.MatchString(name) {
				t.Errorf("with the base %q, %s is repeated or invalid", base, name)
			}
			seen[name] = true
		}
	}
}
