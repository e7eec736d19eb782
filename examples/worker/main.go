// Command worker runs the jobs of a stream. Start it several times, and the workers share the jobs.
//
//	vigil stream add JOBS --subjects "jobs.>" --retention work --max-bytes 100MB
//	go run ./examples/worker
//	vigil pub jobs.new 3s --jetstream
//
// It retries a failed job for about 4 minutes, and then moves it to the stream FAILED_JOBS, with its headers
// and the cause if they fit. That stream exists only after the first such job. To read it:
//
//	vigil sub --stream FAILED_JOBS --all --headers
//
// docs/go.md#jobs-that-always-fail shows how to return those jobs.
//
// It connects to the servers in NATS_URL, or to 127.0.0.1:4222.
package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"vigil/publisher"
	"vigil/subscriber"
)

const (
	maxDeliveries = 8
	workTimeout   = 30 * time.Second
	storeTimeout  = 15 * time.Second
	jobTimeout    = time.Minute // if work hangs despite its timeout, the job runs again; longer than the other two together
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// A second signal ends the program at once. The delay is for timeout(1), which sends its one signal twice.
	context.AfterFunc(ctx, func() { time.AfterFunc(250*time.Millisecond, stop) })
	if err := run(ctx, cmp.Or(os.Getenv("NATS_URL"), "nats://127.0.0.1:4222"), sleep, 2*time.Second); err != nil {
		log.Fatal(err)
	}
}

// run calls work for each job, until ctx is done. A job can run again after a crash, so work must allow that.
func run(ctx context.Context, url string, work func(context.Context, string) error, firstDelay time.Duration) error {
	sub, err := subscriber.Connect(ctx, url, subscriber.Config{})
	if err != nil {
		return err
	}
	defer sub.Close()
	pub, err := publisher.From(sub)
	if err != nil {
		return err
	}
	handle := func(m *subscriber.Msg) { // the job is acked when handle returns without a call of Retry
		workCtx, cancel := context.WithTimeout(ctx, workTimeout)
		defer cancel()
		err := work(workCtx, string(m.Data))
		switch {
		case err == nil:
			log.Printf("finished %q", m.Data)
		case m.Deliveries >= maxDeliveries && ctx.Err() == nil: // an interrupted job is never given up
			log.Printf("moving %q to FAILED_JOBS: %v", m.Data, err)
			err = giveUp(ctx, pub, m, err)
		}
		if err != nil {
			delay := firstDelay << min(m.Deliveries-1, maxDeliveries)
			log.Printf("will retry %q in %v: %v", m.Data, delay, err)
			_ = m.Retry(delay) // cannot fail in a handler of Workers
		}
	}
	_, err = sub.SubscribeFunc("jobs.>", handle, subscriber.Replay(subscriber.Workers("worker")),
		subscriber.Concurrency(4), subscriber.JobTimeout(jobTimeout))
	if err != nil {
		return err
	}
	<-ctx.Done()
	grace, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return sub.Drain(grace) // waits for the handlers, and sends their acks and retries
}

// giveUp creates the stream FAILED_JOBS, which the workers do not read, and stores a job there.
func giveUp(ctx context.Context, pub *publisher.Publisher, m *subscriber.Msg, cause error) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	_, err := pub.EnsureStream(ctx, publisher.StreamConfig{Name: "FAILED_JOBS", Subjects: []string{"failed.jobs.>"}})
	if err != nil {
		return err
	}
	header := publisher.Header{"Original-Id": {m.Header.Get("Nats-Msg-Id")}}
	for key, values := range m.Header {
		if !strings.HasPrefix(key, "Nats-") { // those were instructions for the first stream
			header[key] = values
		}
	}
	header.Set("Failure", fmt.Sprintf("attempt %d: %.500q", m.Deliveries, cause)) // a header cannot have a line end
	// The stream drops a second copy within 2 minutes. The sequence alone is not enough: a new stream begins at 1 again.
	id := fmt.Sprintf("%.18x", sha256.Sum256(fmt.Appendf(nil, "%s %d %q %s", m.Subject, m.Sequence, m.Header, m.Data)))
	header.Set("Nats-Msg-Id", id)
	failed := &publisher.Msg{Subject: "failed." + m.Subject, Header: header, Data: m.Data}
	_, err = pub.StoreMsg(ctx, failed)
	if err != nil && ctx.Err() == nil { // the headers may be invalid or too large
		log.Printf("trying without the job's headers: %v", err)
		failed.Header = publisher.Header{"Nats-Msg-Id": {id}}
		_, err = pub.StoreMsg(ctx, failed)
	}
	return err
}

// sleep stands in for your work. A job is a duration, such as 3s. Any other job fails.
func sleep(ctx context.Context, job string) error {
	log.Printf("began %q", job)
	duration, err := time.ParseDuration(job)
	if err != nil {
		return err
	}
	select {
	case <-time.After(duration):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
