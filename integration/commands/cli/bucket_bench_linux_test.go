//go:build slow

package cli_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsclient"
)

// BenchmarkBuckets compares the CPU time of the broker's process with that of nats-server, for buckets on disk with values
// of 100 bytes. The goal is a ratio of at most 1.
//
//	go test -tags slow -run '^$' -bench Buckets -benchtime 1x ./integration/commands/cli
func BenchmarkBuckets(b *testing.B) {
	for _, keys := range []int{100, 100_000, 500_000, 1_000_000} {
		b.Run(fmt.Sprint(keys, "-keys"), func(b *testing.B) {
			url, pid := startBenchBroker(b)
			server := cluster.StartSingle(b, cluster.Config{OnLoopback: true, NoLocal: true, Settings: func(_ int, s *cluster.Server) string {
				return fmt.Sprintf("jetstream { store_dir: %q }", s.StoreDir())
			}})
			ours, theirs := newBenchBucket(b, url, pid, keys), newBenchBucket(b, server.URL(), server.Process.PID(), keys)
			compare := func(name string, load bucketLoad) {
				b.Run(name, func(b *testing.B) { compareCPU(b, ours, theirs, load) })
			}
			ours.fill(b, 1)
			theirs.fill(b, 1)
			if keys < watchedKeys {
				compare("put", (*benchBucket).put)
				return
			}
			compare("get", (*benchBucket).get)
			compare("watch", (*benchBucket).watch)
			ours.fill(b, 2)
			theirs.fill(b, 2)
			compare("put-with-history", (*benchBucket).put)
		})
	}
}

const watchedKeys, requestsPerRound, requestsPerBurst = 375, 60_000, 250

// bucketLoad runs one round, and returns the number of its operations.
type bucketLoad func(*benchBucket, *testing.B) int

func compareCPU(b *testing.B, ours, theirs *benchBucket, load bucketLoad) {
	var cpu [2]time.Duration
	var operations int
	for b.Loop() {
		for i, k := range []*benchBucket{ours, theirs} {
			before := k.cpu(b)
			operations = load(k, b)
			cpu[i] += k.cpu(b) - before
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(cpu[0])/float64(b.N*operations), "vigil-ns/op")
	b.ReportMetric(float64(cpu[1])/float64(b.N*operations), "nats-server-ns/op")
	b.ReportMetric(float64(cpu[0])/float64(cpu[1]), "vigil/nats-server")
}

// benchBucket is the bucket at one server.
type benchBucket struct {
	js        jetstream.JetStream
	kv        jetstream.KeyValue
	answers   *nats.Subscription
	pid, keys int
}

func newBenchBucket(b *testing.B, url string, pid, keys int) *benchBucket {
	nc := testenv.MustGet[*nats.Conn](b)(natsclient.Connect(url))
	b.Cleanup(nc.Close)
	js := testenv.MustGet[jetstream.JetStream](b)(jetstream.New(nc, jetstream.WithDefaultTimeout(testenv.Patience)))
	answers := testenv.MustGet[*nats.Subscription](b)(nc.SubscribeSync("answers"))
	return &benchBucket{js: js, answers: answers, pid: pid, keys: keys}
}

func (k *benchBucket) cpu(b *testing.B) time.Duration {
	used, ok := fault.CPUTime(k.pid)
	if !ok {
		b.Fatal("the server's CPU time is unknown")
	}
	return used
}

// fill sets the length of the history, and puts each key once.
func (k *benchBucket) fill(b *testing.B, history uint8) {
	config := jetstream.KeyValueConfig{Bucket: "b", History: history}
	k.kv = testenv.MustGet[jetstream.KeyValue](b)(k.js.CreateOrUpdateKeyValue(b.Context(), config))
	k.request(b, k.keys, "$KV.b.", make([]byte, 100), func(i int) int { return i })
}

func (k *benchBucket) randomKey(int) int { return rand.IntN(k.keys) }

func (k *benchBucket) put(b *testing.B) int {
	k.request(b, requestsPerRound, "$KV.b.", make([]byte, 100), k.randomKey)
	return requestsPerRound
}

func (k *benchBucket) get(b *testing.B) int {
	k.request(b, requestsPerRound, "$JS.API.DIRECT.GET.KV_b.$KV.b.", nil, k.randomKey)
	return requestsPerRound
}

func (k *benchBucket) watch(b *testing.B) int {
	var names []string
	stride := k.keys / watchedKeys
	for i := range watchedKeys {
		names = append(names, fmt.Sprint(i*stride+rand.IntN(stride)))
	}
	w := testenv.MustGet[jetstream.KeyWatcher](b)(k.kv.WatchFiltered(b.Context(), names))
	for range watchedKeys {
		entry := testenv.Await(b, "a key", w.Updates())
		if entry == nil {
			b.Fatal("a key is missing")
		}
	}
	testenv.Must(b, w.Stop())
	return 1
}

// request sends n requests in bursts, and checks their answers.
func (k *benchBucket) request(b *testing.B, n int, prefix string, data []byte, key func(i int) int) {
	for sent := 0; sent < n; sent += requestsPerBurst {
		burst := min(requestsPerBurst, n-sent)
		for i := range burst {
			if err := k.js.Conn().PublishRequest(fmt.Sprint(prefix, key(sent+i)), k.answers.Subject, data); err != nil {
				b.Fatal(err)
			}
		}
		for range burst {
			m, err := k.answers.NextMsg(testenv.Patience)
			if err != nil || len(m.Data) == 0 || bytes.Contains(m.Data, []byte("error")) {
				b.Fatalf("answer %+v: %v", m, err)
			}
		}
	}
}
