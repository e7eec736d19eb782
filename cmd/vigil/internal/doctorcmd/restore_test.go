//go:build slow

package doctorcmd

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/cmd/vigil/internal/streamcmd"
	"vigil/internal/doctor"
	"vigil/internal/protocol/jsapi"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// backup is the archive of a stream, with the request that restores it.
type backup struct{ request, archive []byte }

// requestAPI decodes the answer into v.
func requestAPI(t *testing.T, nc *nats.Conn, subject string, body []byte, v any) {
	t.Helper()
	reply := testenv.MustGet[*nats.Msg](t)(nc.Request(subject, body, testenv.Patience))
	if len(reply.Data) > 0 {
		testenv.Must(t, jsapi.Decode(reply.Data, v))
	}
}

// backUpOrders leaves only a backup of the stream orders, whose consumer billing has acked all messages.
func backUpOrders(t *testing.T, nc *nats.Conn, replicas int) (b backup) {
	const messages = 16
	js := testenv.MustGet[nats.JetStreamContext](t)(nc.JetStream(nats.MaxWait(testenv.Patience)))
	testenv.MustGet[*nats.StreamInfo](t)(js.AddStream(&nats.StreamConfig{Name: "orders", Replicas: replicas}))
	billing := testenv.MustGet[*nats.Subscription](t)(js.PullSubscribe("orders", "billing"))
	data := make([]byte, 256<<10) // the server unpacks the archive in blocks of 1 MiB
	for range messages {
		rand.Read(data)
		testenv.MustGet[*nats.PubAck](t)(js.Publish("orders", data))
		testenv.Must(t, testenv.MustGet[[]*nats.Msg](t)(billing.Fetch(1))[0].AckSync())
	}
	chunks := testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync("backup"))
	var request struct {
		Config json.RawMessage `json:"config"`
		State  json.RawMessage `json:"state"`
	}
	requestAPI(t, nc, jsapi.Prefix+"STREAM.SNAPSHOT.orders", []byte(`{"deliver_subject":"backup"}`), &request)
	b.request = testenv.MustGet[[]byte](t)(json.Marshal(request))
	for {
		chunk := testenv.MustGet[*nats.Msg](t)(chunks.NextMsg(testenv.Patience))
		if len(chunk.Data) == 0 {
			testenv.Must(t, js.DeleteStream("orders"))
			return b
		}
		b.archive = append(b.archive, chunk.Data...)
		if chunk.Reply != "" {
			testenv.Must(t, chunk.Respond(nil))
		}
	}
}

// restoreHalf sends half of the archive. The restore then continues byte by byte until the test ends,
// because the server ends one that pauses.
func (b backup) restoreHalf(t *testing.T, nc *nats.Conn) {
	var restore struct {
		Subject string `json:"deliver_subject"`
	}
	requestAPI(t, nc, jsapi.Prefix+"STREAM.RESTORE.orders", b.request, &restore)
	half := len(b.archive) / 2
	for chunk := range slices.Chunk(b.archive[:half], 128<<10) {
		requestAPI(t, nc, restore.Subject, chunk, new(struct{}))
	}
	var sender sync.WaitGroup
	t.Cleanup(sender.Wait)
	sender.Go(func() {
		for chunk := range slices.Chunk(b.archive[half:], 1) {
			if _, err := nc.RequestWithContext(t.Context(), restore.Subject, chunk); err != nil {
				return
			}
			time.Sleep(100 * time.Millisecond) // the pace of a slow restore
		}
	})
}

func streamInfo(t *testing.T, s *server.Server, flags string) string {
	var out strings.Builder
	cmd := streamcmd.Stream()
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SetArgs(strings.Fields("info orders --user app --password p -s " + s.ClientURL() + flags))
	_ = cmd.ExecuteContext(t.Context()) // the output has the error
	return out.String()
}

// expectRestore checks the doctor's report and the page.
func expectRestore(t *testing.T, flags string) {
	t.Helper()
	next := watch(t, "orders", flags)
	next() // only a second snapshot shows that a consumer is ahead
	report := next()
	src := connectDoctor(t, "", flags)
	previous := testenv.MustGet[*doctor.Snapshot](t)(src.takeSnapshot(t.Context()))
	current := testenv.MustGet[*doctor.Snapshot](t)(src.takeSnapshot(t.Context()))
	page := doctor.NewSurvey(current, previous).Overview("", 1)
	for _, text := range []string{report.Text(), fmt.Sprint(page.Findings)} {
		if !strings.Contains(text, "consumer billing of stream orders seems to wait for a restore") || strings.Contains(text, "consumer rm") {
			t.Errorf("%s:\n%s", flags, text)
		}
	}
}

func TestConsumerInARestoreIsNotAhead(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.15", "a stream that is visible during its restore")
	options := func(t *testing.T, name string) server.Options {
		return *serverOptions(t, name, fmt.Sprintf("jetstream {store_dir: %q}", t.TempDir())+accounts("", "jetstream: enabled"))
	}
	beginRestore := func(t *testing.T, s *server.Server, replicas int) {
		nc := login(t, s, "app")
		backUpOrders(t, nc, replicas).restoreHalf(t, nc)
		testenv.Eventually(t, "the stream has messages", func() bool { return strings.Contains(streamInfo(t, s, ""), "sequences 1 to") })
	}
	t.Run("one server", func(t *testing.T) {
		t.Parallel()
		s := natsserver.Start(t, options(t, "n1"))
		beginRestore(t, s, 1)
		expectRestore(t, monitor(s))
		expectRestore(t, as("app", s))
		for flags, want := range map[string]string{"": "in restore", " --json": `"ahead":0,"in_restore":true`} {
			if text := streamInfo(t, s, flags); !strings.Contains(text, want) {
				t.Errorf("no %q in:\n%s", want, text)
			}
		}
	})
	t.Run("three replicas", func(t *testing.T) { // JetStream's API lists no consumer yet
		t.Parallel()
		servers := natsserver.StartCluster(t, options(t, "n1"), options(t, "n2"), options(t, "n3"))
		natsserver.AwaitLeader(t, servers)
		beginRestore(t, servers[0], 3)
		expectRestore(t, as("sys", servers[0]))
	})
}
