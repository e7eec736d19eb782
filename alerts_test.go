package vigil

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"go.yaml.in/yaml/v3"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/health"
	"vigil/internal/testenv/pki"
	"vigil/subscriber"
)

// rules is a file with alerting rules for Prometheus. It has all fields that the page uses.
type rules struct {
	Groups []struct {
		Name  string
		Rules []struct {
			Alert, Expr, For    string
			Labels, Annotations map[string]string
		}
	}
}

// addConsumer creates a stream with a consumer.
func addConsumer(t *testing.T, url string, options ...nats.Option) {
	t.Helper()
	nc, err := nats.Connect(url, options...)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := nc.JetStream()
	if err == nil {
		_, err = js.AddStream(&nats.StreamConfig{Name: "ORDERS"})
	}
	if err == nil {
		_, err = js.AddConsumer("ORDERS", &nats.ConsumerConfig{Durable: "billing", AckPolicy: nats.AckExplicitPolicy})
	}
	if err != nil {
		t.Fatal(err)
	}
}

// The alerting rules for clients in docs/alerts.md are valid, and use metrics that a subscriber has.
func TestClientAlerts(t *testing.T) {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = b.Shutdown(t.Context()) }()
	sub, err := subscriber.Connect(t.Context(), b.URL(), subscriber.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	metrics := func() string {
		answer := httptest.NewRecorder()
		health.Handler(sub).ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		return answer.Body.String()
	}
	if strings.Contains(metrics(), "\nvigil_client_protected{") {
		t.Error("Unprotected would fire for a subscriber without Redundant")
	}
	if _, err := sub.Subscribe("orders", subscriber.Redundant()); err != nil {
		t.Fatal(err)
	}
	if !regexp.MustCompile(`(?m)^vigil_client_protected\{.*\} 0$`).MatchString(metrics()) {
		t.Error("Unprotected would not fire with one server")
	}
	read := yaml.NewDecoder(strings.NewReader(blocks(readFile(t, "docs/alerts.md"), "yaml")[0]))
	read.KnownFields(true)
	var file rules
	if err := read.Decode(&file); err != nil {
		t.Fatal(err)
	}
	metric := regexp.MustCompile(`\bvigil_client_[a-z_]+`)
	for _, rule := range file.Groups[0].Rules {
		name := metric.FindString(rule.Expr)
		if rule.Alert == "" || name == "" || !strings.Contains(metrics(), "\n"+name+"{") {
			t.Errorf("%+v has no name, or uses no metric of the subscriber", rule)
		}
	}
	if alerts := len(file.Groups[0].Rules); alerts != 4 {
		t.Errorf("%d alerts", alerts)
	}
}

// The alerting rules in docs/alerts.md are valid, and use metrics that the broker has.
func TestAlerts(t *testing.T) {
	ca := pki.New(t)
	b, err := broker.Start(broker.Config{
		Port: broker.RandomPort, MonitorPort: broker.RandomPort,
		TLS:          &broker.TLS{Config: ca.Server("127.0.0.1")},
		Participants: []broker.Participant{jetstream.New(jetstream.Config{Dir: t.TempDir()})},
	})
	if err != nil {
		t.Fatal(err)
	}
	addConsumer(t, b.URL(), nats.Secure(ca.Client()))
	defer func() { _ = b.Shutdown(t.Context()) }()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	answer, err := client.Get("http://" + b.MonitorAddr().String() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	metrics, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	page := readFile(t, "docs/alerts.md")
	files := blocks(page, "yaml")
	read := yaml.NewDecoder(strings.NewReader(files[len(files)-1]))
	read.KnownFields(true)
	var file rules
	if err := read.Decode(&file); err != nil {
		t.Fatal(err)
	}
	metric := regexp.MustCompile(`\b(vigil_broker|jetstream_consumer)_[a-z_]+`)
	reasons := regexp.MustCompile(`reason=~?"([a-z|]+)"`)
	alerts := 0
	for _, rule := range file.Groups[0].Rules {
		alerts++
		names := metric.FindAllString(rule.Expr, -1)
		if rule.Alert == "" || rule.Annotations["summary"] == "" || len(names) == 0 && !strings.HasPrefix(rule.Expr, "up{") { // "up" is a metric of Prometheus itself
			t.Errorf("%+v", rule)
		}
		for _, found := range reasons.FindAllStringSubmatch(rule.Expr, -1) {
			for reason := range strings.SplitSeq(found[1], "|") {
				names = append(names, `vigil_broker_clients_ended_total{reason="`+reason+`"}`)
			}
		}
		for _, name := range names {
			if !regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(name) + `[ {]`).Match(metrics) {
				t.Errorf("%s uses %s, which the broker does not have", rule.Alert, name)
			}
		}
	}
	if alerts != 9 {
		t.Errorf("%d alerts", alerts)
	}
	for _, name := range regexp.MustCompile(`\bvigil_broker_[a-z_]+`).FindAll(metrics, -1) {
		if !bytes.Contains([]byte(page), name) {
			t.Errorf("docs/alerts.md does not explain %s", name)
		}
	}
}
