//go:build slow

package jetstream

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

var syncTime = flag.Duration("sync", 10*time.Millisecond, "how long each sync of Vigil's broker takes in BenchmarkSlowDisk")

// slowDiskRow is an operation that a client repeats.
type slowDiskRow struct {
	name     string
	parallel int
	written  string // another client writes to this subject meanwhile, unless it is ""
	jobs     bool   // the work queue has a job for each operation
	do       func(nc *nats.Conn) error
}

func requestOf(subject, payload string) func(*nats.Conn) error {
	return func(nc *nats.Conn) error {
		answer, err := nc.Request(subject, []byte(payload), testenv.Patience)
		if err != nil {
			return err
		}
		return refusalIn(answer)
	}
}

func jobWith(ack func(*nats.Msg, ...nats.AckOpt) error) func(*nats.Conn) error {
	return func(nc *nats.Conn) error {
		job, err := nc.Request("$JS.API.CONSUMER.MSG.NEXT.JOBS.C", nil, testenv.Patience)
		if err != nil {
			return err
		}
		return ack(job)
	}
}

// BenchmarkSlowDisk shows which operations wait for a sync. The syncs of nats-server are not delayed: by default, it makes
// one every 2 minutes, and no operation waits for that.
func BenchmarkSlowDisk(b *testing.B) {
	servers := []struct {
		name  string
		start func(b *testing.B) (url string)
	}{{"vigil", startOnSlowDisk}, {"nats-server", func(b *testing.B) string {
		return natsserver.Start(b, server.Options{Port: -1, JetStream: true, StoreDir: b.TempDir()}).ClientURL()
	}}}
	get := requestOf("$JS.API.DIRECT.GET.KEYS.key.a", "")
	for _, row := range []slowDiskRow{
		{"store", 1, "", false, requestOf("DISK", "data")},
		{"store-beside-a-writer", 1, "key.b", false, requestOf("DISK", "data")},
		{"store-64", 64, "", false, requestOf("DISK", "data")},
		{"store-in-memory", 1, "DISK", false, requestOf("MEMORY", "data")},
		{"job", 1, "JOBS", true, jobWith((*nats.Msg).Ack)},
		{"job-with-double-ack", 1, "", true, jobWith((*nats.Msg).AckSync)},
		{"get-another-key", 1, "key.b", false, get},
		{"get-the-written-key", 1, "key.a", false, get},
		{"stream-info", 1, "DISK", false, requestOf("$JS.API.STREAM.INFO.DISK", "")},
		{"create-a-consumer", 1, "", false, requestOf("$JS.API.CONSUMER.CREATE.DISK", `{"stream_name":"DISK","config":{}}`)},
	} {
		for _, s := range servers {
			b.Run(row.name+"/"+s.name, func(b *testing.B) { row.measure(b, s.start(b)) })
		}
	}
}

func startOnSlowDisk(b *testing.B) (url string) {
	disk := &SlowDisk{SyncTime: *syncTime, SkipsRealSync: true}
	streams := disk.Attach(New(Config{Dir: b.TempDir()}))
	started := testenv.MustGet[*broker.Broker](b)(broker.Start(broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{streams}}))
	b.Cleanup(func() { stop(b, started) })
	return started.URL()
}

func (row slowDiskRow) measure(b *testing.B, url string) {
	nc := streamtest.Connect(b, url)
	for _, setup := range [][2]string{
		{"$JS.API.STREAM.CREATE.DISK", `{"name":"DISK"}`},
		{"$JS.API.STREAM.CREATE.MEMORY", `{"name":"MEMORY","storage":"memory"}`},
		{"$JS.API.STREAM.CREATE.KEYS", `{"name":"KEYS","subjects":["key.*"],"max_msgs_per_subject":1,"allow_direct":true}`},
		{"$JS.API.STREAM.CREATE.JOBS", `{"name":"JOBS","retention":"workqueue"}`},
		{"$JS.API.CONSUMER.CREATE.JOBS.C", `{"stream_name":"JOBS","config":{"durable_name":"C","ack_policy":"explicit"}}`},
		{"key.a", "value"},
	} {
		testenv.Must(b, requestOf(setup[0], setup[1])(nc))
	}
	if row.jobs {
		testenv.Must(b, fillJobs(nc, b.N+1))
	}
	ctx, stopWriter := context.WithCancel(b.Context())
	var writer, clients sync.WaitGroup
	defer writer.Wait()
	defer stopWriter()
	if row.written != "" {
		other := streamtest.Connect(b, url)
		writer.Go(func() { keepWriting(ctx, b, other, row.written) })
	}
	operations := int64(b.N * row.parallel)
	var begun atomic.Int64
	b.ResetTimer()
	for range row.parallel {
		clients.Go(func() {
			for begun.Add(1) <= operations {
				if err := row.do(nc); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	clients.Wait()
	b.StopTimer()
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(b.Elapsed().Seconds()*1000/float64(operations), "ms/op")
}

// fillJobs waits for an ack at times, because nats-server drops messages if too many wait for the stream.
func fillJobs(nc *nats.Conn, jobs int) (err error) {
	for left := jobs - 1; left >= 0 && err == nil; left-- {
		if left%1000 == 0 {
			err = requestOf("JOBS", "job")(nc)
		} else {
			err = nc.Publish("JOBS", []byte("job"))
		}
	}
	return err
}

// keepWriting publishes 500 messages a second without waiting for their acks, so that a sync is always in progress.
func keepWriting(ctx context.Context, b *testing.B, nc *nats.Conn, subject string) {
	pace := time.NewTicker(2 * time.Millisecond)
	defer pace.Stop()
	for ctx.Err() == nil {
		if err := nc.Publish(subject, []byte("value")); err != nil {
			b.Error(err)
			return
		}
		<-pace.C
	}
}

// refusalIn returns an error if an answer is a status, or an error of the API.
func refusalIn(answer *nats.Msg) error {
	if answer.Header.Get("Status") != "" || bytes.Contains(answer.Data, []byte(`"error"`)) {
		return fmt.Errorf("refused: %v %s", answer.Header, answer.Data)
	}
	return nil
}
