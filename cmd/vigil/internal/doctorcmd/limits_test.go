//go:build slow

package doctorcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// The doctor gives OK while the stream accepts messages, and names the limit when it refuses them.
func TestDoctorFullStream(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.11", "a report of an account's limits")
	for want, tc := range map[string]struct {
		stream              nats.StreamConfig
		inAccount, inServer string
	}{
		"max_msgs":    {stream: nats.StreamConfig{Discard: nats.DiscardNew, MaxMsgs: 3}},
		"max_bytes":   {stream: nats.StreamConfig{Discard: nats.DiscardNew, MaxBytes: 10_000}},
		"its account": {inAccount: "max_mem: 10000"},
		"its server":  {inServer: "max_mem: 10000"},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			s := startServer(t, "n1", fmt.Sprintf("jetstream {store_dir: %q\n%s}", t.TempDir(), tc.inServer)+accounts("", "jetstream {"+tc.inAccount+"}"))
			js, err := login(t, s, "app").JetStream(nats.MaxWait(testenv.Patience))
			testenv.Must(t, err)
			tc.stream.Name = "jobs"
			tc.stream.Storage = nats.MemoryStorage
			_, err = js.AddStream(&tc.stream)
			testenv.Must(t, err)
			_, err = js.SubscribeSync("jobs")
			testenv.Must(t, err)
			publish := func() error {
				_, err := js.Publish("jobs", make([]byte, 1000))
				return err
			}
			testenv.Must(t, publish())
			expect(t, "jobs", monitor(s), ok, "stream jobs stores")
			expect(t, "jobs", as("app", s), ok, "not seen: whether the server has space")

			testenv.Eventually(t, "the stream refuses a message", func() bool { return publish() != nil })
			logins := []string{monitor(s), as("sys", s)}
			if tc.inServer == "" {
				logins = append(logins, as("app", s))
			}
			for _, flags := range logins {
				r := watch(t, "jobs", flags)()
				if r.Status == ok || !strings.Contains(r.Summary, want) {
					t.Errorf("%s:\n%s", flags, r.Text())
				}
			}
		})
	}
}
