package monitor

import (
	"bytes"
	"strings"
	"testing"

	"vigil/broker/internal/service"
)

// The names and labels are those of prometheus-nats-exporter.
func TestMetricsOfStream(t *testing.T) {
	var out bytes.Buffer
	table := newMetricTable(maxAnswer)
	table.addAccounts(`server_id="1"`, "x", []service.AccountReport{{Name: "A", Streams: []service.StreamDetail{{
		Name:   "S",
		Config: map[string]int{"max_bytes": 1000, "max_msgs": -1},
		Mirror: &service.SourceInfo{Name: "M", Lag: 3, Active: 4},
		Sources: []service.SourceInfo{
			{Name: "O", Lag: 1, Active: 9, FilterSubject: "a"},
			{Name: "O", Lag: 5, Active: -1, External: map[string]string{"api": "far.API", "deliver": "d"}},
			{Name: "O", Lag: 6, Active: 2, FilterSubject: "b"},
			{Name: "P", Active: -1},
			{Name: "P", Active: 2},
		},
		Consumers: []service.ConsumerInfo{{Name: "c", Config: map[string]string{"description": `the "d"`}}},
	}}}})
	table.write(&out)
	got := strings.ReplaceAll(out.String(), `server_id="1",account="A",account_name="A",account_id="A",stream_name="S",stream_leader="x",is_stream_leader="true",stream_raft_group=""`, "…")
	for _, want := range []string{
		`stream_limit_bytes{…} 1000`,
		`stream_limit_messages{…} -1`,
		`stream_mirror_lag{…,mirror_name="M",mirror_api="",mirror_deliver=""} 3`,
		`stream_mirror_active_duration_ns{…,mirror_name="M",mirror_api="",mirror_deliver=""} 4`,
		`stream_source_lag{…,source_name="O",source_api="",source_deliver=""} 7`,
		`stream_source_active_duration_ns{…,source_name="O",source_api="",source_deliver=""} 9`,
		`stream_source_lag{…,source_name="O",source_api="far.API",source_deliver="d"} 5`,
		`stream_source_active_duration_ns{…,source_name="P",source_api="",source_deliver=""} -1`,
		`consumer_num_pending{…,consumer_name="c",consumer_leader="",is_consumer_leader="true",consumer_desc="the \"d\""} 0`,
	} {
		series := want[:strings.LastIndex(want, " ")]
		if !strings.Contains(got, "jetstream_"+want+"\n") || strings.Count(got, series) != 1 {
			t.Errorf("want %s once in:\n%s", want, got)
		}
	}
}
