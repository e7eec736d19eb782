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
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// BenchmarkBuckets compares the CPU time of the broker's process with that of nats-server, for buckets on disk with values
// of 100 bytes. The goal is a ratio of at most 1.
//
//	go test -tags slow -run '^$' -bench Buckets -benchtime 1x ./integration/commands/cli
func BenchmarkBuckets(b *testing.B) {
	for _, keys := range []int{100, 100_000, 500_000, 1_000_000} {
		b.Run(fmt.Sprint(keys, "-keys"), func(b *testing.B) {
			ours, theirs := startBenchServers(b, keys)
			compare := func(name string, load benchLoad) {
				b.Run(name, func(b *testing.B) { compareCPU(b, ours, theirs, load) })
			}
			ours.fill(b, 1)
			theirs.fill(b, 1)
			if keys < watchedKeys {
				compare("put", (*benchClient).put)
				return
			}
			compare("get", (*benchClient).get)
			compare("watch", (*benchClient).watch)
			ours.fill(b, 2)
			theirs.fill(b, 2)
			compare("put-with-history", (*benchClient).put)
		})
	}
}

// startBenchServers starts the broker and nats-server, and connects to both.
func startBenchServers(b *testing.B, keys int) (ours, theirs *benchClient) {
	url, pid := startBenchBroker(b)
	server := cluster.StartSingle(b, cluster.Config{OnLoopback: true, NoLocal: true, Settings: func(_ int, s *cluster.Server) string {
		return fmt.Sprintf("jetstream { store_dir: %q }", s.StoreDir())
	}})
	return newBenchClient(b, url, pid, keys), newBenchClient(b, server.URL(), server.Process.PID(), keys)
}

const watchedKeys, requestsPerRound, requestsPerBurst = 375, 60_000, 250

// benchLoad runs one round, and returns the number of its operations.
type benchLoad func(*benchClient, *testing.B) int

func compareCPU(b *testing.B, ours, theirs *benchClient, load benchLoad) {
	var cpu [2]time.Duration
	var operations int
	for b.Loop() {
		for i, k := range []*benchClient{ours, theirs} {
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

// benchClient is the client of one server. keys is the number of its keys, streams or consumers.
type benchClient struct {
	js        jetstream.JetStream
	kv        jetstream.KeyValue
	answers   *nats.Subscription
	pid, keys int
}

func newBenchClient(b *testing.B, url string, pid, keys int) *benchClient {
	nc := testenv.MustGet[*nats.Conn](b)(natsclient.Connect(url))
	b.Cleanup(nc.Close)
	js := testenv.MustGet[jetstream.JetStream](b)(jetstream.New(nc, jetstream.WithDefaultTimeout(testenv.Patience)))
	answers := testenv.MustGet[*nats.Subscription](b)(nc.SubscribeSync("answers"))
	return &benchClient{js: js, answers: answers, pid: pid, keys: keys}
}

func (k *benchClient) cpu(b *testing.B) time.Duration {
	used, ok := fault.CPUTime(k.pid)
	if !ok {
		b.Fatal("the server's CPU time is unknown")
	}
	return used
}

// fill sets the length of the history, and puts each key once.
func (k *benchClient) fill(b *testing.B, history uint8) {
	config := jetstream.KeyValueConfig{Bucket: "b", History: history}
	k.kv = testenv.MustGet[jetstream.KeyValue](b)(k.js.CreateOrUpdateKeyValue(b.Context(), config))
	k.request(b, k.keys, "$KV.b.", make([]byte, 100), func(i int) int { return i })
}

func (k *benchClient) randomKey(int) int { return rand.IntN(k.keys) }

func (k *benchClient) put(b *testing.B) int {
	k.request(b, requestsPerRound, "$KV.b.", make([]byte, 100), k.randomKey)
	return requestsPerRound
}

func (k *benchClient) get(b *testing.B) int {
	k.request(b, requestsPerRound, "$JS.API.DIRECT.GET.KV_b.$KV.b.", nil, k.randomKey)
	return requestsPerRound
}

func (k *benchClient) watch(b *testing.B) int {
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
func (k *benchClient) request(b *testing.B, n int, prefix string, data []byte, key func(i int) int) {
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
