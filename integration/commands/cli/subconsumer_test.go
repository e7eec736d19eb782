//go:build slow

package cli_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv"
)

func createConsumer(t *testing.T, js jetstream.JetStream, config jetstream.ConsumerConfig) jetstream.Consumer {
	t.Helper()
	config.FilterSubject = "orders.>"
	return testenv.MustGet[jetstream.Consumer](t)(js.CreateConsumer(t.Context(), "ORDERS", config))
}

// Another run has taken a message, and has not acked it. The consumer delivers nothing meanwhile.
func TestSubWaitEndsWithABacklog(t *testing.T) {
	withOrders(t, func(t *testing.T, url string, js jetstream.JetStream) {
		run(t, 0, "pub", url, "orders.1", "{n}", "-J", "--count=2")
		consumer := createConsumer(t, js, jetstream.ConsumerConfig{Durable: "d", MaxAckPending: 1, AckWait: time.Hour})
		args := []string{"sub", url, "orders.>", "--durable=d", "--wait=50ms"}
		for _, want := range []string{"still has 2 messages", "still has 1 message"} {
			held := testenv.MustGet[jetstream.Msg](t)(consumer.Next())
			if _, complaint := run(t, 3, args...); !strings.Contains(complaint, want) {
				t.Errorf("printed %q, want %q", complaint, want)
			}
			testenv.Must(t, held.DoubleAck(t.Context()))
		}
		run(t, 0, args...)
		run(t, 0, "sub", url, "orders.>", "--all", "--wait=50ms", "--user=noinfo", "--password=p")
	})
}

func TestSubReportsAnIgnoredStart(t *testing.T) {
	withOrders(t, func(t *testing.T, url string, _ jetstream.JetStream) {
		run(t, 0, "pub", url, "orders.1", "x", "-J", "--count=9")
		for i, flag := range []string{"--all", "--all", "--new", "--since=1h", "--start-sequence=1", "--raw"} {
			_, notes := run(t, 0, "sub", url, "orders.>", "--durable=d", "--count=1", flag)
			name, _, _ := strings.Cut(flag, "=")
			isIgnored := flag != "--all" && flag != "--raw"
			if strings.Contains(notes, "has no effect") != isIgnored || strings.Contains(notes, name) != isIgnored {
				t.Errorf("run %d with %s printed %q", i+1, flag, notes)
			}
		}
	})
}

func TestSubMayNotUpdateItsConsumer(t *testing.T) {
	withOrders(t, func(t *testing.T, url string, js jetstream.JetStream) {
		run(t, 0, "pub", url, "orders.1", "{n}", "-J", "--count=50")
		createConsumer(t, js, jetstream.ConsumerConfig{Durable: "single", MaxAckPending: 1, AckWait: 5 * time.Second})
		createConsumer(t, js, jetstream.ConsumerConfig{Durable: "raised", MaxAckPending: 256, AckWait: 5 * time.Second})
		createConsumer(t, js, jetstream.ConsumerConfig{Durable: "foreign"})
		for name, warns := range map[string]bool{"single": false, "raised": true, "foreign": true} {
			got, notes := run(t, 0, "sub", url, "orders.>", "--raw", "--wait=100ms", "--durable", name, "--user=noupdate", "--password=p")
			hasWarning := strings.Contains(notes, "warning: consumer "+name+" has max_ack_pending")
			if got != numberedLines(1, 50) || hasWarning != warns || strings.Contains(notes, "Workers") || strings.Contains(notes, "failed") {
				t.Errorf("%s: printed %q, and %q", name, got, notes)
			}
		}
	})
}

func TestSubNamesNoGoOptions(t *testing.T) {
	withOrders(t, func(t *testing.T, url string, js jetstream.JetStream) {
		createStream(t, js, jetstream.StreamConfig{Name: "jobs", Retention: jetstream.WorkQueuePolicy})
		if _, complaint := run(t, 1, "sub", url, "jobs", "--all"); !strings.HasSuffix(complaint, "use --durable\n") {
			t.Errorf("printed %q", complaint)
		}
	})
}
