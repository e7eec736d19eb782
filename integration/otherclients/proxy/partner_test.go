//go:build slow

package proxy_test

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab/cluster"
	"vigil/internal/testenv"
)

const (
	// feedInterval makes 200 messages a second.
	feedInterval = 5 * time.Millisecond
	// taskInterval is the pause between the messages of all other flows.
	taskInterval = 20 * time.Millisecond
)

// partner is the other side of the clients' flows. It is connected to the second server, without a proxy. Its record has
// the messages that it has sent.
type partner struct {
	record
	nc      *nats.Conn
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// startPartner starts the feed.
func startPartner(t *testing.T, c cluster.Cluster) *partner {
	t.Helper()
	p := new(partner)
	p.resume(t, c)
	return p
}

// stop ends all flows, and closes the connection.
func (p *partner) stop() {
	p.cancel()
	p.running.Wait()
	p.nc.Close()
}

// resume connects, and continues the feed. Call it again only after stop.
func (p *partner) resume(t *testing.T, c cluster.Cluster) {
	t.Helper()
	p.nc = connect(t, c[1].URL())
	p.ctx, p.cancel = context.WithCancel(t.Context())
	t.Cleanup(p.stop)
	before := p.last(feed).n
	p.repeat(feedInterval, func(i int) {
		p.add(feed, message{before + i, time.Now()})
		if err := p.nc.Publish("feed", payload(before+i)); err != nil {
			t.Errorf("feed: %v", err)
		}
	})
}

func payload(n int) []byte { return []byte(strconv.Itoa(n)) }

// repeat calls send with 1, 2, 3 ... until stop.
func (p *partner) repeat(interval time.Duration, send func(n int)) {
	p.running.Go(func() { every(p.ctx, interval, send) })
}

// every calls f with 1, 2, 3 ... until ctx ends. It catches up after a delay, so that the rate is right.
func every(ctx context.Context, interval time.Duration, f func(n int)) {
	for n, began := 1, time.Now(); ctx.Err() == nil; n++ {
		f(n)
		time.Sleep(time.Until(began.Add(time.Duration(n) * interval))) // paces the load
	}
}

// serve is the other side of the tasks publish, request and respond.
func (p *partner) serve(t *testing.T, clients []*client) {
	t.Helper()
	_, err := p.nc.Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(m.Data) }) // fails only after stop
	testenv.Must(t, err)
	for _, c := range clients {
		_, err := p.nc.Subscribe("out."+c.name, func(m *nats.Msg) {
			n, _ := strconv.Atoi(string(m.Data)) // 0 is out of order
			c.add(published, message{n, time.Now()})
		})
		testenv.Must(t, err)
		before := c.last(responses).n
		p.repeat(taskInterval, func(i int) {
			n := before + i
			reply, err := p.nc.Request("ask."+c.name, payload(n), time.Second)
			switch {
			case err != nil: // the client is not there at the moment
			case string(reply.Data) != strconv.Itoa(n):
				t.Errorf("%s replies %q to request %d", c.name, reply.Data, n)
			default:
				c.add(responses, message{n, time.Now()})
			}
		})
	}
}

// store is the other side of the tasks pull and watch. Each number has a key of its own, so a watch must get all of them.
func (p *partner) store(t *testing.T) {
	t.Helper()
	js := testenv.MustGet[jetstream.JetStream](t)(jetstream.New(p.nc, jetstream.WithDefaultTimeout(testenv.Patience)))
	testenv.Eventually(t, "JetStream's leader", func() bool {
		ctx, cancel := context.WithTimeout(p.ctx, 250*time.Millisecond) // without a leader, there may be no reply
		defer cancel()
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs"}, Storage: jetstream.MemoryStorage})
		return err == nil
	})
	for _, l := range libraries {
		// Messages that were sent to the dead server come again after the ack wait.
		_, err := js.CreateConsumer(p.ctx, "JOBS", jetstream.ConsumerConfig{Durable: l.name, FilterSubject: "jobs", AckWait: time.Second})
		testenv.Must(t, err)
	}
	bucket, err := js.CreateKeyValue(p.ctx, jetstream.KeyValueConfig{Bucket: "STATE", Storage: jetstream.MemoryStorage})
	testenv.Must(t, err)
	p.repeat(taskInterval, func(n int) {
		_, err := js.Publish(p.ctx, "jobs", payload(n))
		if err == nil {
			_, err = bucket.Put(p.ctx, strconv.Itoa(n), payload(n))
		}
		if err != nil && p.ctx.Err() == nil {
			t.Errorf("store %d: %v", n, err)
		}
		p.add(pulled, message{n, time.Now()})
	})
}
