package main

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/publisher"
	"vigil/subscriber"
)

// timeout limits each wait, so that a broken worker fails soon.
const timeout = 30 * time.Second

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// store stores jobs, and creates their stream if it is missing.
func store(t *testing.T, b *brokertest.Broker, jobs ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{})
	must(t, err)
	t.Cleanup(func() { pub.Close() }) // after an earlier Close, the kit may wait for its reconnect
	_, err = pub.EnsureStream(ctx, publisher.StreamConfig{Name: "JOBS", Subjects: []string{"jobs.>"}, WorkQueue: true})
	must(t, err)
	for _, job := range jobs {
		_, err = pub.Store(ctx, "jobs.new", []byte(job))
		must(t, err)
	}
}

// attempt is a call of the work function. The call returns the error that the test sends to result.
type attempt struct {
	job    string
	result chan<- error
}

// worker is the program under test. The test decides how each of its attempts ends.
type worker struct {
	attempts chan attempt
	stop     func() // does what SIGTERM does, and waits for the end
}

func startWorker(t *testing.T, b *brokertest.Broker) worker {
	ctx, cancel := context.WithCancel(context.Background())
	attempts := make(chan attempt, 100)
	work := func(ctx context.Context, job string) error {
		if _, hasDeadline := ctx.Deadline(); !hasDeadline {
			t.Errorf("%q has no deadline", job)
		}
		result := make(chan error, 1)
		attempts <- attempt{job, result}
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	ended := make(chan error, 1)
	go func() { ended <- run(ctx, b.URL(), work, 100*time.Microsecond) }()
	stop := sync.OnceFunc(func() {
		cancel()
		select {
		case err := <-ended:
			if err != nil {
				t.Errorf("the worker ended with: %v", err)
			}
		case <-time.After(timeout):
			t.Error("the worker does not stop")
		}
	})
	t.Cleanup(stop)
	return worker{attempts, stop}
}

// await waits for the next attempt, which must be for job.
func (w worker) await(t *testing.T, job string) attempt {
	t.Helper()
	select {
	case a := <-w.attempts:
		if a.job != job {
			t.Fatalf("the worker began %q, want %q", a.job, job)
		}
		return a
	case <-time.After(timeout):
		t.Fatalf("the worker has not begun %q", job)
		return attempt{}
	}
}

func jetStream(t *testing.T, b *brokertest.Broker) nats.JetStreamContext {
	t.Helper()
	nc, err := nats.Connect(b.URL(), nats.Timeout(timeout))
	must(t, err)
	t.Cleanup(nc.Close)
	js, err := nc.JetStream(nats.MaxWait(timeout))
	must(t, err)
	return js
}

// awaitAllAcked waits until the broker has no job left for the workers.
func awaitAllAcked(t *testing.T, b *brokertest.Broker) {
	t.Helper()
	js := jetStream(t, b)
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) { // an ack causes no event
		info, err := js.ConsumerInfo("JOBS", "worker")
		must(t, err)
		if info.NumAckPending == 0 && info.NumPending == 0 {
			return
		}
	}
	t.Fatal("a job was not acked")
}

var errJob = errors.New("the job\nhas failed") // errors.Join also makes several lines

func TestWorkerRetriesAndGivesUp(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Config{JetStream: true})
	store(t, b)
	js := jetStream(t, b)
	job := &nats.Msg{Subject: "jobs.new", Data: []byte("bad"), Header: nats.Header{"Trace": {"7"}}}
	_, err := js.PublishMsg(job, nats.MsgId("job-1"), nats.ExpectStream("JOBS"))
	must(t, err)
	w := startWorker(t, b)
	for range maxDeliveries {
		w.await(t, "bad").result <- errJob
	}
	awaitAllAcked(t, b)
	kept, err := js.GetLastMsg("FAILED_JOBS", "failed.jobs.new")
	must(t, err)
	kept.Header.Del("Nats-Msg-Id")
	want := nats.Header{"Trace": {"7"}, "Original-Id": {"job-1"}, "Failure": {`attempt 8: "the job\nhas failed"`}}
	if string(kept.Data) != "bad" || !reflect.DeepEqual(kept.Header, want) {
		t.Errorf("FAILED_JOBS has %q with %v", kept.Data, kept.Header)
	}
}

func TestEachFailedJobIsKeptOnce(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Config{JetStream: true})
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{})
	must(t, err)
	defer pub.Close()
	const largest = 1<<20 - 63 // that vigil pub can store
	js := jetStream(t, b)
	for i, job := range []subscriber.Msg{
		{Sequence: 1},
		{Sequence: 2},
		// The next two are from a stream that was created again.
		{Sequence: 1, Data: []byte("other data")},
		{Sequence: 1, Header: subscriber.Header{"Nats-Msg-Id": {"another job"}}},
		{Sequence: 3, Header: subscriber.Header{"Order Id": {"17"}}},
		{Sequence: 4, Header: subscriber.Header{"Trace": {strings.Repeat("x", 65_500)}}},
		{Sequence: 5, Data: make([]byte, largest)},
	} {
		job.Subject = "jobs.new"
		for job.Deliveries = range 2 {
			must(t, giveUp(ctx, pub, &job, errJob))
		}
		info, err := js.StreamInfo("FAILED_JOBS")
		must(t, err)
		if int(info.State.Msgs) != i+1 {
			t.Fatalf("after %d jobs, FAILED_JOBS has %d", i+1, info.State.Msgs)
		}
	}
}

func TestWorkerKeepsAJobThatItCannotMove(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Config{JetStream: true})
	_, err := jetStream(t, b).AddStream(&nats.StreamConfig{Name: "FAILED_JOBS", Subjects: []string{"failed.jobs.>"}, MaxMsgSize: 1})
	must(t, err)
	store(t, b, "too long")
	w := startWorker(t, b)
	for range maxDeliveries {
		w.await(t, "too long").result <- errJob
	}
	w.await(t, "too long").result <- nil
	awaitAllAcked(t, b)
}

func TestStoppedWorkerLeavesItsJobToTheNext(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Config{JetStream: true})
	store(t, b, "long")
	first := startWorker(t, b)
	for range maxDeliveries - 1 {
		first.await(t, "long").result <- errJob
	}
	first.await(t, "long") // even the last delivery must not be given up
	first.stop()

	startWorker(t, b).await(t, "long").result <- nil
	awaitAllAcked(t, b)
}

func TestWorkerSurvivesACrash(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Config{JetStream: true})
	store(t, b)
	w := startWorker(t, b)
	soon := brokertest.Within(timeout)
	b.AwaitSubscribers(t, "jobs.>", 1, soon)
	store(t, b, "before")
	running := w.await(t, "before")

	b.Crash(t)            // the broker vanishes without a FIN
	b.AwaitStale(t, soon) // the worker must notice by itself
	b.Restart(t)
	b.AwaitReconnect(t, soon)

	store(t, b, "after")
	w.await(t, "after").result <- nil
	running.result <- nil
	awaitAllAcked(t, b)
}
