package jetstream

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	"vigil/broker/internal/service"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

// askMonitor returns the HTTP status and the body of an answer, with a space between them.
func askMonitor(t *testing.T, addr, path string) string {
	t.Helper()
	answer, err := http.Get("http://" + addr + path)
	testenv.Must(t, err)
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	testenv.Must(t, err)
	return fmt.Sprint(answer.StatusCode, " ", string(body))
}

// awaitSummary waits for a headline of the status page, which reuses its data for a second.
func awaitSummary(t *testing.T, addr, status, summary string) {
	t.Helper()
	want := fmt.Sprintf(`"status":%q,"summary":%q`, status, summary)
	testenv.Eventually(t, want, func() bool { return strings.Contains(askMonitor(t, addr, "/status.json"), want) })
}

// Monitoring shows a reached limit until there is space again, also if no further message arrives.
func TestMonitoringAtALimit(t *testing.T) {
	testenv.NeedAll(t)
	const noDiskSpace = "\nvigil_broker_disk_free_bytes 0\n"
	for _, c := range []struct {
		limit   string
		streams Config
		budget  int
		storage jetstream.StorageType
		want    string
	}{
		{"max_file_store", Config{MaxDisk: 10_000, MaxMemory: -1}, 0, jetstream.FileStorage, "streams on disk refuse messages"},
		{"max_memory_store", Config{MaxDisk: -1, MaxMemory: 10_000}, 0, jetstream.MemoryStorage, "streams in memory refuse messages"},
		{"memory_budget", Config{MaxMemory: 100 * mb}, 8 * mb, jetstream.MemoryStorage, "streams refuse new subjects and message IDs"},
	} {
		t.Run(c.limit, func(t *testing.T) {
			t.Parallel()
			c.streams.Dir = t.TempDir()
			streams := New(c.streams).(*streamService)
			b, err := broker.Start(broker.Config{Port: broker.RandomPort, MonitorPort: broker.RandomPort, MemoryBudget: c.budget,
				Participants: []broker.Participant{streams}})
			testenv.Must(t, err)
			defer stop(t, b)
			addr := b.MonitorAddr().String()
			js, err := jetstream.New(streamtest.Connect(t, b.URL()), jetstream.WithDefaultTimeout(testenv.Patience))
			testenv.Must(t, err)
			stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.*"}, Storage: c.storage})
			testenv.Must(t, err)
			for i := 0; err == nil; i++ {
				_, err = js.Publish(t.Context(), fmt.Sprintf("s.%03000d", i), nil)
			}

			awaitSummary(t, addr, "critical", "1 client: "+c.want+" at "+c.limit)
			if got := askMonitor(t, addr, "/healthz"); !strings.HasPrefix(got, "200") {
				t.Errorf("/healthz: %s", got)
			}
			if isZero := strings.Contains(askMonitor(t, addr, "/metrics"), noDiskSpace); isZero != (c.storage == jetstream.FileStorage) {
				t.Errorf("the free disk space is 0: %v", isZero)
			}

			streams.fileWaits.long.Add(1) // the limit must not hide a failure
			awaitSummary(t, addr, "critical", "1 client: the store waits for a file that another program has open: see the log, "+c.want+" at "+c.limit)
			streams.fileWaits.long.Add(-1)

			testenv.Must(t, stream.Purge(t.Context()))
			awaitSummary(t, addr, "ok", "1 client, no problem found")
			if strings.Contains(askMonitor(t, addr, "/metrics"), noDiskSpace) {
				t.Error("the free disk space is 0 after a purge")
			}
		})
	}
}

func TestMonitoringNamesIDsThatFillTheBudget(t *testing.T) {
	testenv.NeedAll(t)
	b, err := broker.Start(broker.Config{Port: broker.RandomPort, MonitorPort: broker.RandomPort, MemoryBudget: 8 * mb,
		Participants: []broker.Participant{New(Config{MaxMemory: 100 * mb})}})
	testenv.Must(t, err)
	defer stop(t, b)
	js, err := jetstream.New(streamtest.Connect(t, b.URL()), jetstream.WithDefaultTimeout(testenv.Patience))
	testenv.Must(t, err)
	_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Storage: jetstream.MemoryStorage, Duplicates: time.Hour})
	testenv.Must(t, err)
	for i := 0; err == nil; i++ {
		_, err = js.Publish(t.Context(), "S", nil, jetstream.WithMsgID(fmt.Sprintf("%050000d", i)))
	}
	awaitSummary(t, b.MonitorAddr().String(), "critical", "1 client: "+fullOfIDs)
}

// Dashboards divide the stored bytes by max_storage. Without max_file_store, the disk is the limit.
func TestLimitForStorageInMonitoring(t *testing.T) {
	for _, maxDisk := range []int64{0, 10_000} {
		streams := New(Config{Dir: t.TempDir(), MaxDisk: maxDisk})
		b, err := broker.Start(broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{streams}})
		testenv.Must(t, err)
		defer stop(t, b)
		js, err := jetstream.New(streamtest.Connect(t, b.URL()), jetstream.WithDefaultTimeout(testenv.Patience))
		testenv.Must(t, err)
		_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"})
		testenv.Must(t, err)
		_, err = js.Publish(t.Context(), "S", []byte("3 apples"))
		testenv.Must(t, err)

		r := streams.(service.StreamReporter).ReportStreams(service.StreamQuery{})
		if r.DiskFree < 0 {
			t.Skip("this system does not report its free disk space")
		}
		if want := cmp.Or(maxDisk, int64(r.Disk)+r.DiskFree); r.Disk == 0 || r.Config.MaxDisk != want {
			t.Errorf("MaxDisk %d: %d of %d bytes are used, want a limit of %d", maxDisk, r.Disk, r.Config.MaxDisk, want)
		}
	}
}

// A watch replaces its ordered consumer after an outage. The old one then waits without a subscriber, and is not stuck.
func TestPageIgnoresAReplacedConsumer(t *testing.T) {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort, MonitorPort: broker.RandomPort, Participants: []broker.Participant{New(Config{})}})
	testenv.Must(t, err)
	defer stop(t, b)
	js, err := jetstream.New(streamtest.Connect(t, b.URL()), jetstream.WithDefaultTimeout(testenv.Patience))
	testenv.Must(t, err)
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Storage: jetstream.MemoryStorage})
	testenv.Must(t, err)
	_, err = js.Publish(t.Context(), "S", nil)
	testenv.Must(t, err)
	for _, durable := range []string{"", "billing"} {
		_, err = stream.CreatePushConsumer(t.Context(), jetstream.ConsumerConfig{
			Durable: durable, DeliverSubject: "gone", AckPolicy: jetstream.AckNonePolicy, MaxDeliver: 1, InactiveThreshold: time.Hour,
		})
		testenv.Must(t, err)
	}
	awaitSummary(t, b.MonitorAddr().String(), "warning", "1 client: 1 stuck consumer")
}
