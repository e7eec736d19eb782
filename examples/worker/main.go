// Command worker runs the jobs of a stream. Start it several times, and the workers share the jobs.
//
//	vigil stream add JOBS --subjects "jobs.>"
//	go run ./examples/worker
//	vigil pub jobs.new 3s --jetstream
//
// It connects to the servers in NATS_URL, or to 127.0.0.1:4222.
package main

import (
	"cmp"
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"vigil/subscriber"
)

const maxDeliveries = 3

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, cmp.Or(os.Getenv("NATS_URL"), "nats://127.0.0.1:4222"), sleep, 2*time.Second); err != nil {
		log.Fatal(err)
	}
}

// run calls work for each job, until ctx is done. A job can run again after a crash, so work must allow that.
func run(ctx context.Context, url string, work func(context.Context, string) error, retryDelay time.Duration) error {
	sub, err := subscriber.Connect(ctx, url, subscriber.Config{OnEvent: func(e subscriber.Event) { log.Print(e) }})
	if err != nil {
		return err
	}
	defer sub.Close()
	handle := func(m *subscriber.Msg) { // the job is acked when handle returns without a call of Retry
		err := work(ctx, string(m.Data))
		switch {
		case err == nil:
			log.Printf("finished %q", m.Data)
		case ctx.Err() != nil || m.Deliveries < maxDeliveries: // an interrupted job is never given up
			log.Printf("will retry %q: %v", m.Data, err)
			_ = m.Retry(retryDelay) // cannot fail in a handler of Workers
		default:
			log.Printf("gave up %q after %d deliveries: %v", m.Data, m.Deliveries, err)
		}
	}
	_, err = sub.SubscribeFunc("jobs.>", handle, subscriber.Replay(subscriber.Workers("worker")), subscriber.Concurrency(4))
	if err != nil {
		return err
	}
	<-ctx.Done()
	grace, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return sub.Drain(grace) // waits for the handlers, and sends their acks and retries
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
