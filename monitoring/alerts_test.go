//go:build slow

// Package monitoring tests the alerting rules and the dashboard in this directory.
package monitoring

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"go.yaml.in/yaml/v3"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testkit/pki"
)

// rules is a file with alerting rules for Prometheus. It has all fields that the files in this directory use.
type rules struct {
	Groups []struct {
		Name  string
		Rules []struct {
			Alert, Expr, For    string
			Labels, Annotations map[string]string
		}
	}
}

// The files in this directory.
const (
	clientRules = "clients.rules.yml"
	brokerRules = "broker.rules.yml"
	brokerTests = "testdata/broker.test.yml"
	clientTests = "testdata/clients.test.yml"
	dashboard   = "clients.dashboard.json"
)

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// readRules reads a file of rules. Each rule must have a severity and texts.
func readRules(t *testing.T, name string) (file rules) {
	t.Helper()
	read := yaml.NewDecoder(strings.NewReader(readFile(t, name)))
	read.KnownFields(true)
	if err := read.Decode(&file); err != nil {
		t.Fatal(err)
	}
	for _, rule := range file.Groups[0].Rules {
		if severity := rule.Labels["severity"]; severity != "warning" && severity != "critical" {
			t.Errorf("%s has the severity %q", rule.Alert, severity)
		}
		if rule.Annotations["summary"] == "" || rule.Annotations["description"] == "" {
			t.Errorf("%s needs a summary and a description", rule.Alert)
		}
	}
	return file
}

// promtool runs Prometheus's tool, which must succeed. If it is not installed, the test is skipped. If
// VIGIL_REQUIRE_PROMTOOL is set, as in CI, the test fails.
func promtool(t *testing.T, args ...string) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil && os.Getenv("VIGIL_REQUIRE_PROMTOOL") == "" {
		t.Skip("SKIP: .ci/install installs promtool: ", err)
	}
	if out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// Prometheus accepts the rules, and each of the broker's fires when it should. BrokerVanished names the server.
func TestRulesWithPromtool(t *testing.T) {
	promtool(t, "check", "rules", clientRules, brokerRules)
	promtool(t, "test", "rules", brokerTests, clientTests)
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

// The alerting rules are valid, and use metrics that the broker has.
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
	file := readRules(t, brokerRules)
	metric := regexp.MustCompile(`\b(vigil_broker|jetstream_consumer)_[a-z_]+`)
	reasons := regexp.MustCompile(`reason=~?"([a-z|]+)"`)
	alerts := 0
	for _, rule := range file.Groups[0].Rules {
		alerts++
		if !strings.Contains(readFile(t, brokerTests), "alertname: "+rule.Alert+"\n") {
			t.Errorf("%s has no test in %s", rule.Alert, brokerTests)
		}
		names := metric.FindAllString(rule.Expr, -1)
		if rule.Alert == "" || len(names) == 0 && !strings.HasPrefix(rule.Expr, "up{") { // "up" is a metric of Prometheus itself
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
	if alerts != 10 {
		t.Errorf("%d alerts", alerts)
	}
	for _, name := range regexp.MustCompile(`\bvigil_broker_[a-z_]+`).FindAll(metrics, -1) {
		if !bytes.Contains(metrics, []byte("# HELP "+string(name)+" ")) {
			t.Errorf("%s has no HELP line", name)
		}
	}
}
