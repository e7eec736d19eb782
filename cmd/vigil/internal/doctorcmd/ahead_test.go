//go:build slow

package doctorcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
)

// With each login, the doctor names the reader that is ahead, and not the one that is at the stream's end.
func TestDoctorNamesAReaderAheadInACluster(t *testing.T) {
	t.Parallel()
	conf := func() string {
		return fmt.Sprintf("jetstream {store_dir: %q}", t.TempDir()) + accounts("", "jetstream: enabled")
	}
	n1, n2 := startPairWith(t, conf(), conf())
	nc := login(t, n1, "app")
	js, err := nc.JetStream()
	testenv.Must(t, err)
	testenv.Eventually(t, "the cluster creates the stream", func() bool {
		_, err := js.AddStream(&nats.StreamConfig{Name: "jobs", Replicas: 2})
		return err == nil
	})
	js, err = nc.JetStream(nats.MaxWait(testenv.Patience))
	testenv.Must(t, err)
	_, err = js.Publish("jobs", nil)
	testenv.Must(t, err)
	for name, start := range map[string]uint64{"ahead": 100, "current": 2} {
		_, err = js.SubscribeSync("jobs", nats.Durable(name), nats.StartSequence(start))
		testenv.Must(t, err)
	}
	for _, flags := range []string{monitor(n1, n2), as("sys", n2), as("app", n1), as("app", n2)} {
		next := watch(t, "jobs", flags)
		next()
		r := next()
		text := r.Text()
		if r.Status == ok || !strings.Contains(text, "consumer ahead of stream jobs is ahead of its stream") || strings.Contains(text, "consumer current of") {
			t.Errorf("%s:\n%s", flags, text)
		}
	}
}
