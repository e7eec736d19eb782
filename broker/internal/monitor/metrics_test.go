package monitor

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"vigil/broker/internal/service"
)

// streamSource is a Source that has only streams.
type streamSource struct {
	Source
	accounts []service.AccountReport
}

func (streamSource) Varz() *Varz          { return new(Varz) }
func (streamSource) Leaves() []Leaf       { return nil }
func (streamSource) Accounts() []*Account { return nil }

func (s streamSource) Streams(service.StreamQuery) *service.StreamReport {
	return &service.StreamReport{Accounts: s.accounts}
}

func metricsOf(accounts ...service.AccountReport) []byte {
	return New(Server{JetStream: true}, streamSource{accounts: accounts}).metricsText()
}

// accountWith returns an account with one stream, which has consumers with a description.
func accountWith(name string, consumers int, description string) service.AccountReport {
	stream := service.StreamDetail{Name: name}
	for i := range consumers {
		stream.Consumers = append(stream.Consumers, service.ConsumerInfo{Name: fmt.Sprint("c", i), Config: map[string]string{"description": description}})
	}
	return service.AccountReport{Name: name, Streams: []service.StreamDetail{stream}}
}

// An account with very many consumers does not displace the metrics of the others.
func TestMetricsHaveALimit(t *testing.T) {
	const many, few = 1500, 10
	text := metricsOf(accountWith("A", many, strings.Repeat("x", 4000)), accountWith("B", few, ""))
	if len(text) > maxAnswer || len(text) < maxAnswer*9/10 {
		t.Errorf("the answer has %d bytes, and its limit is %d", len(text), maxAnswer)
	}
	var ofA, ofB, omitted int
	for line := range bytes.Lines(text) {
		isConsumer := bytes.HasPrefix(line, []byte("jetstream_consumer_num_pending{"))
		switch {
		case isConsumer && bytes.Contains(line, []byte(`account="A"`)):
			ofA++
		case isConsumer:
			ofB++
		case bytes.HasPrefix(line, []byte("vigil_broker_metrics_omitted ")):
			if _, err := fmt.Sscan(string(line), new(string), &omitted); err != nil {
				t.Error(err)
			}
		}
	}
	if ofB != few || omitted == 0 || ofA+omitted != many {
		t.Errorf("%d consumers of A, %d of B, and %d are omitted", ofA, ofB, omitted)
	}
}

// Prometheus drops an answer with invalid UTF-8, and refuses two lines with the same labels.
func TestMetricsWithInvalidNames(t *testing.T) {
	text := metricsOf(accountWith("caf\xe9", 1, ""), accountWith("caf\xe8", 1, ""), accountWith("café\uFFFD", 1, "a\n\"b\"\\"))
	if !utf8.Valid(text) {
		t.Error("the answer is not valid UTF-8")
	}
	seen := make(map[string]bool)
	for line := range strings.Lines(string(text)) {
		if seen[line] {
			t.Errorf("repeated: %s", line)
		}
		seen[line] = true
	}
	for _, want := range []string{`stream_name="caf\\xe9"`, "stream_name=\"café\uFFFD\"", `consumer_desc="a\n\"b\"\\"`, "\nvigil_broker_metrics_omitted 0\n"} {
		if !bytes.Contains(text, []byte(want)) {
			t.Errorf("%s is missing", want)
		}
	}
}
