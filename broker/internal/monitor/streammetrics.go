package monitor

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"vigil/broker/internal/service"
)

// The metrics of streams and consumers have the names and labels of prometheus-nats-exporter with the
// option -jsz all. The labels about clusters are constant.

// streamTotals adds the metrics of all streams together. It returns the report for addAccounts, or nil
// if the broker has no JetStream.
func (m *Monitor) streamTotals(out *bytes.Buffer, table *metricTable) *service.StreamReport {
	if !m.server.JetStream {
		return nil
	}
	r := m.source.Streams(service.StreamQuery{Accounts: true, Streams: true, Consumers: true, Config: true, Limit: maxListed})
	disabled := 0.0
	if r == nil {
		r, disabled = new(service.StreamReport), 1
	}
	table.add("jetstream_server_", m.streamLabels(r), []metric{
		{"jetstream_disabled", disabled}, {"total_streams", float64(r.Streams)}, {"total_consumers", float64(r.Consumers)},
		{"total_messages", float64(r.Messages)}, {"total_message_bytes", float64(r.Bytes)},
		{"max_memory", float64(r.Config.MaxMemory)}, {"max_storage", float64(r.Config.MaxDisk)},
	})
	if r.DiskFree >= 0 && disabled == 0 {
		writeOwn(out, "vigil_broker_disk_free_bytes", "gauge", "Free disk space that streams may use, in bytes. It is 0 at max_file_store.", uint64(r.DiskFree))
	}
	if disabled == 0 {
		var stopped uint64
		if r.HasStoppedStream {
			stopped = 1
		}
		writeOwn(out, "vigil_broker_stream_stopped", "gauge", "1 while a stored stream is not served, for example because its files are damaged; else 0.", stopped)
	}
	return r
}

// streamLabels returns the labels that all metrics of streams have.
func (m *Monitor) streamLabels(r *service.StreamReport) string {
	return "server_id=" + label(m.server.ID) + ",server_name=" + label(m.server.Name) + `,cluster="",domain=` + label(r.Config.Domain) + `,meta_leader="",is_meta_leader="true"`
}

// addAccounts adds the metrics of accounts, with their streams and consumers. The accounts take turns.
// So if the table gets full, an account with very many consumers does not displace the others.
func (t *metricTable) addAccounts(server, leader string, accounts []service.AccountReport) {
	queues := make([][]func(), len(accounts))
	for i := range accounts {
		queues[i] = t.partsOfAccount(server, leader, &accounts[i])
	}
	for len(queues) > 0 {
		for i, queue := range queues {
			if t.isFull() { // saves the time for the labels
				t.omitted++
			} else {
				queue[0]()
			}
			queues[i] = queue[1:]
		}
		queues = slices.DeleteFunc(queues, func(queue []func()) bool { return len(queue) == 0 })
	}
}

// partsOfAccount returns a function for each call of add that an account needs. The most important ones
// are first: the account, all its streams, and then their sources and consumers.
func (t *metricTable) partsOfAccount(server, leader string, a *service.AccountReport) []func() {
	name := label(a.Name)
	account := server + ",account=" + name + ",account_name=" + name + ",account_id=" + name
	parts := []func(){func() {
		t.add("jetstream_account_", account, []metric{
			{"max_memory", float64(a.ReservedMemory)}, {"max_storage", float64(a.ReservedDisk)},
			{"memory_used", float64(a.Memory)}, {"storage_used", float64(a.Disk)},
		})
	}}
	var details []func()
	for i := range a.Streams {
		s := &a.Streams[i]
		stream := account + ",stream_name=" + label(s.Name) + ",stream_leader=" + label(leader) + `,is_stream_leader="true",stream_raft_group=""`
		parts = append(parts, func() { t.addStream(stream, s) })
		if s.Mirror != nil {
			details = append(details, t.partsOfOrigins("mirror", stream, []service.SourceInfo{*s.Mirror})...)
		}
		details = append(details, t.partsOfOrigins("source", stream, s.Sources)...)
		for i := range s.Consumers {
			details = append(details, func() { t.addConsumer(stream, &s.Consumers[i]) })
		}
	}
	return append(parts, details...)
}

func (t *metricTable) addStream(labels string, s *service.StreamDetail) {
	limits := fieldsOf[struct {
		Bytes    int64 `json:"max_bytes"`
		Messages int64 `json:"max_msgs"`
	}](s.Config)
	t.add("jetstream_stream_", labels, []metric{
		{"total_messages", float64(s.State.Messages)}, {"total_bytes", float64(s.State.Bytes)},
		{"first_seq", float64(s.State.FirstSeq)}, {"last_seq", float64(s.State.LastSeq)},
		{"consumer_count", float64(s.State.Consumers)}, {"subject_count", float64(s.State.NumSubjects)},
		{"limit_bytes", float64(limits.Bytes)}, {"limit_messages", float64(limits.Messages)},
	})
}

func (t *metricTable) addConsumer(stream string, c *service.ConsumerInfo) {
	config := fieldsOf[struct{ Description string }](c.Config)
	labels := stream + ",consumer_name=" + label(c.Name) + `,consumer_leader="",is_consumer_leader="true",consumer_desc=` + label(config.Description)
	metrics := []metric{
		{"delivered_consumer_seq", float64(c.Delivered.Consumer)}, {"delivered_stream_seq", float64(c.Delivered.Stream)},
		{"ack_floor_consumer_seq", float64(c.AckFloor.Consumer)}, {"ack_floor_stream_seq", float64(c.AckFloor.Stream)},
		{"num_ack_pending", float64(c.AckPending)}, {"num_redelivered", float64(c.Redelivered)},
		{"num_waiting", float64(c.WaitingPulls)}, {"num_pending", float64(c.Pending)},
	}
	for _, last := range []struct {
		name string
		at   *time.Time
	}{{"last_delivery_seconds", c.Delivered.Last}, {"last_ack_seconds", c.AckFloor.Last}} {
		if last.at != nil {
			metrics = append(metrics, metric{last.name, c.Now.Sub(*last.at).Seconds()})
		}
	}
	t.add("jetstream_consumer_", labels, metrics)
}

// partsOfOrigins is like partsOfAccount, for a stream's mirror or sources. kind is "mirror" or "source".
//
// Sources that differ only in their filters have the same labels, and Prometheus refuses duplicates.
// So they share one line, with the sum of their lags and the longest time without contact.
func (t *metricTable) partsOfOrigins(kind, stream string, origins []service.SourceInfo) (parts []func()) {
	var order []string
	merged := make(map[string]service.SourceInfo) // by labels
	for _, o := range origins {
		external := fieldsOf[struct{ API, Deliver string }](o.External)
		labels := fmt.Sprintf(",%[1]s_name=%[2]s,%[1]s_api=%[3]s,%[1]s_deliver=%[4]s", kind, label(o.Name), label(external.API), label(external.Deliver))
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
		parts = append(parts, func() {
			o := merged[labels]
			t.add("jetstream_stream_", stream+labels, []metric{{kind + "_lag", float64(o.Lag)}, {kind + "_active_duration_ns", float64(o.Active)}})
		})
	}
	return parts
}

// fieldsOf copies the fields of T from a configuration in a report. The types of configurations are
// private to package jetstream, so only their JSON keys are known here. Missing fields are zero.
func fieldsOf[T any](config any) (fields T) {
	if text, err := json.Marshal(config); err == nil {
		_ = json.Unmarshal(text, &fields)
	}
	return fields
}
