//go:build slow

package docs

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/heartbeat"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsclient"
	"vigil/publisher"
	"vigil/subscriber"
)

// The stream of docs/go.md#lose-no-job refuses jobs while it is full, removes no unfinished one, and has space again after the acks.
func TestAdviceToLoseNoJob(t *testing.T) {
	t.Parallel()
	t.Run("broker", func(t *testing.T) { checkLosesNoJob(t, brokertest.Start(t, brokertest.Config{JetStream: true})) })
	t.Run("nats-server", func(t *testing.T) { checkLosesNoJob(t, natstest.Start(t, natstest.Config{JetStream: true})) })
}

// maxJobs replaces the page's limit, so that the stream is full soon.
const maxJobs = 5

func checkLosesNoJob(t *testing.T, b *brokertest.Broker) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	stream := addJobStream(ctx, t, b.URL())
	pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{KeepTrying: true, Heartbeat: heartbeat.Relaxed()})
	testenv.Must(t, err)
	defer pub.Close()
	_, err = pub.EnsureStream(ctx, publisher.StreamConfig{Name: "JOBS"})
	if !errors.Is(err, publisher.ErrStreamDiffers) {
		t.Errorf("EnsureStream returns %v, but the page says that it refuses this stream", err)
	}

	for round := range 2 {
		unfinished := make(map[string]bool)
		for i := range maxJobs {
			job := fmt.Sprint(round, "-", i)
			_, err = pub.Store(ctx, "jobs.mail", []byte(job))
			testenv.Must(t, err)
			unfinished[job] = true
		}
		_, err = pub.Store(ctx, "jobs.mail", []byte("one too many"))
		if _, isRefused := errors.AsType[*publisher.JetStreamError](err); !isRefused {
			t.Fatalf("Store returns %v at the limit, want a *JetStreamError", err)
		}

		worker, done := startRetryingWorker(ctx, t, b.URL())
		for len(unfinished) > 0 {
			delete(unfinished, testenv.Await(t, "a job", done))
		}
		testenv.Eventually(t, "the acks empty the stream", func() bool {
			info, err := stream.Info(ctx)
			testenv.Must(t, err)
			return info.State.Msgs == 0
		})
		testenv.Must(t, worker.Drain(ctx))
	}
}

var addJobsCommand = regexp.MustCompile(`(?m)^nats stream add JOBS --subjects "(\S+)" --retention (\w+) --discard (\w+) --max-msgs \d+ --defaults$`)

// addJobStream does the work of the page's nats command with nats.go.
func addJobStream(ctx context.Context, t *testing.T, url string) jetstream.Stream {
	flags := addJobsCommand.FindStringSubmatch(readFile(t, workerPage))
	if flags == nil {
		t.Fatalf("%s has no command that matches %s", workerPage, addJobsCommand)
	}
	cfg := jetstream.StreamConfig{Name: "JOBS", Subjects: strings.Split(flags[1], ","), MaxMsgs: maxJobs}
	if flags[2] == "work" {
		cfg.Retention = jetstream.WorkQueuePolicy
	}
	if flags[3] == "new" {
		cfg.Discard = jetstream.DiscardNew
	}
	nc, err := natsclient.Connect(url)
	testenv.Must(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	testenv.Must(t, err)
	stream, err := js.CreateStream(ctx, cfg)
	testenv.Must(t, err)
	return stream
}

// startRetryingWorker fails the first attempt at each job. The channel gets the finished jobs.
func startRetryingWorker(ctx context.Context, t *testing.T, url string) (*subscriber.Subscriber, <-chan string) {
	sub, err := subscriber.Connect(ctx, url, subscriber.Config{KeepTrying: true, Heartbeat: heartbeat.Relaxed()})
	testenv.Must(t, err)
	t.Cleanup(func() { _ = sub.Close() })
	done := make(chan string, 10*maxJobs) // a job can run twice
	handle := func(m *subscriber.Msg) {
		if m.Deliveries > 1 {
			done <- string(m.Data)
		} else if err := m.Retry(time.Millisecond); err != nil {
			t.Error(err)
		}
	}
	_, err = sub.SubscribeFunc("jobs.>", handle, subscriber.Replay(subscriber.Workers("worker")), subscriber.Concurrency(8))
	testenv.Must(t, err)
	return sub, done
}
