package monitor

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"vigil/broker/internal/service"
)

// streamMetrics writes the metrics of streams and consumers. They have the names and labels of
// prometheus-nats-exporter with the option -jsz all. The labels about clusters are constant.
func (m *Monitor) streamMetrics(out *strings.Builder) {
	if !m.server.JetStream {
		return
	}
	r := m.source.Streams(service.StreamQuery{Accounts: true, Streams: true, Consumers: true, Config: true, Limit: maxListed})
	disabled := 0.0
	if r == nil {
		r, disabled = new(service.StreamReport), 1
	}
	server := "server_id=" + label(m.server.ID) + ",server_name=" + label(m.server.Name) + `,cluster="",domain=` + label(r.Config.Domain) + `,meta_leader="",is_meta_leader="true"`
	table := metricTable{out: out}
	for _, metric := range []metric{
		{"jetstream_disabled", disabled}, {"total_streams", float64(r.Streams)}, {"total_consumers", float64(r.Consumers)},
		{"total_messages", float64(r.Messages)}, {"total_message_bytes", float64(r.Bytes)},
		{"max_memory", float64(r.Config.MaxMemory)}, {"max_storage", float64(r.Config.MaxDisk)},
	} {
		table.add("jetstream_server_", server, metric)
	}
	for _, a := range r.Accounts {
		account := label(a.Name)
		labels := server + ",account=" + account + ",account_name=" + account + ",account_id=" + account
		for _, metric := range []metric{
			{"max_memory", float64(a.ReservedMemory)}, {"max_storage", float64(a.ReservedDisk)},
			{"memory_used", float64(a.Memory)}, {"storage_used", float64(a.Disk)},
		} {
			table.add("jetstream_account_", labels, metric)
		}
		for _, s := range a.Streams {
			table.addStream(labels, m.server.Name, &s)
		}
	}
	table.write()
	if r.DiskFree >= 0 && disabled == 0 {
		writeOwn(out, "vigil_broker_disk_free_bytes", "gauge", "Free disk space that streams may use, in bytes.", uint64(r.DiskFree))
	}
}

type metric struct {
	name  string
	value float64
}

// metricTable collects metrics and groups them by name: Prometheus requires all lines of one
// metric to be consecutive.
type metricTable struct {
	out   *strings.Builder
	names []string
	lines map[string]*strings.Builder // by name
}

func (t *metricTable) add(prefix, labels string, m metric) {
	name := prefix + m.name
	if t.lines == nil {
		t.lines = make(map[string]*strings.Builder)
	}
	if t.lines[name] == nil {
		t.names = append(t.names, name)
		t.lines[name] = new(strings.Builder)
	}
	fmt.Fprintf(t.lines[name], "%s{%s} %s\n", name, labels, strconv.FormatFloat(m.value, 'g', -1, 64))
}

func (t *metricTable) write() {
	for _, name := range t.names {
		fmt.Fprintf(t.out, "# TYPE %s gauge\n%s", name, t.lines[name])
	}
}

func (t *metricTable) addStream(account, leader string, s *service.StreamDetail) {
	labels := account + ",stream_name=" + label(s.Name) + ",stream_leader=" + label(leader) + `,is_stream_leader="true",stream_raft_group=""`
	limits := fieldsOf[struct {
		Bytes    int64 `json:"max_bytes"`
		Messages int64 `json:"max_msgs"`
	}](s.Config)
	for _, metric := range []metric{
		{"total_messages", float64(s.State.Messages)}, {"total_bytes", float64(s.State.Bytes)},
		{"first_seq", float64(s.State.FirstSeq)}, {"last_seq", float64(s.State.LastSeq)},
		{"consumer_count", float64(s.State.Consumers)}, {"subject_count", float64(s.State.NumSubjects)},
		{"limit_bytes", float64(limits.Bytes)}, {"limit_messages", float64(limits.Messages)},
	} {
		t.add("jetstream_stream_", labels, metric)
	}
	if s.Mirror != nil {
		t.addOrigins("mirror", labels, []service.SourceInfo{*s.Mirror})
	}
	t.addOrigins("source", labels, s.Sources)
	for _, c := range s.Consumers {
		config := fieldsOf[struct{ Description string }](c.Config)
		labels := labels + ",consumer_name=" + label(c.Name) + `,consumer_leader="",is_consumer_leader="true",consumer_desc=` + label(config.Description)
		for _, metric := range []metric{
			{"delivered_consumer_seq", float64(c.Delivered.Consumer)}, {"delivered_stream_seq", float64(c.Delivered.Stream)},
			{"ack_floor_consumer_seq", float64(c.AckFloor.Consumer)}, {"ack_floor_stream_seq", float64(c.AckFloor.Stream)},
			{"num_ack_pending", float64(c.AckPending)}, {"num_redelivered", float64(c.Redelivered)},
			{"num_waiting", float64(c.WaitingPulls)}, {"num_pending", float64(c.Pending)},
		} {
			t.add("jetstream_consumer_", labels, metric)
		}
		for _, last := range []struct {
			name string
			at   *time.Time
		}{{"last_delivery_seconds", c.Delivered.Last}, {"last_ack_seconds", c.AckFloor.Last}} {
			if last.at != nil {
				t.add("jetstream_consumer_", labels, metric{last.name, c.Now.Sub(*last.at).Seconds()})
			}
		}
	}
}

// addOrigins adds the metrics of a stream's mirror or sources. kind is "mirror" or "source".
//
// Sources that differ only in their filters have the same labels, and Prometheus refuses duplicates.
// So they share one line, with the sum of their lags and the longest time without contact.
func (t *metricTable) addOrigins(kind, stream string, origins []service.SourceInfo) {
	var order []string
	merged := make(map[string]service.SourceInfo) // by labels
	for _, o := range origins {
		external := fieldsOf[struct{ API, Deliver string }](o.External)
		labels := fmt.Sprintf("%s,%[2]s_name=%[3]s,%[2]s_api=%[4]s,%[2]s_deliver=%[5]s", stream, kind, label(o.Name), label(external.API), label(external.Deliver))
		other, ok := merged[labels]
		if !ok {
			order = append(order, labels)
		}
		o.Lag += other.Lag
		if other.Active < 0 || o.Active >= 0 && other.Active > o.Active { // -1 means never, which is longest
			o.Active = other.Active
		}
		merged[labels] = o
	}
	for _, labels := range order {
		t.add("jetstream_stream_", labels, metric{kind + "_lag", float64(merged[labels].Lag)})
		t.add("jetstream_stream_", labels, metric{kind + "_active_duration_ns", float64(merged[labels].Active)})
	}
}

// fieldsOf copies the fields of T from a configuration in a report. The types of configurations are
// private to package jetstream, so only their JSON keys are known here. Missing fields are zero.
func fieldsOf[T any](config any) (fields T) {
	if text, err := json.Marshal(config); err == nil {
		_ = json.Unmarshal(text, &fields)
	}
	return fields
}
