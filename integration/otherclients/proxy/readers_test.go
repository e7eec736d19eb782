//go:build slow

package proxy_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab/cluster"
	"vigil/internal/testenv"
)

// The proxy reports each reader that receives nothing, and no other one. A report about nats.js takes a minute, so all
// readers wait at the same time.
func TestDeafReaders(t *testing.T) {
	t.Parallel()
	installed := installedLibraries(t)
	find := func(name string) library {
		i := slices.IndexFunc(installed, func(l library) bool { return l.name == name })
		if i < 0 {
			t.Skip("UNSUPPORTED: the test needs nats.js and nats.c")
		}
		return installed[i]
	}
	js, c := find("js"), find("c")
	jobs := createJobs(t, cluster.StartSingle(t, cluster.Config{OnLoopback: true, NoLocal: true, Settings: withJetStream}), 1)

	// The healthy readers start first. So they have waited longer than those that are reported.
	idleJS, idleC := jobs.startWorker(t, js, "idle-js", "pull"), jobs.startWorker(t, c, "idle-c", "pull")
	ended := jobs.startWorker(t, js, "ended", "fetch")
	testenv.Must(t, jobs.stream.DeleteConsumer(t.Context(), ended.name))
	ended.awaitLine(t, failed)
	deleted := jobs.startWorker(t, c, "deleted", "pull")
	testenv.Must(t, jobs.stream.DeleteConsumer(t.Context(), deleted.name))
	expired := jobs.startAtExpiredConsumer(t, js)
	ordered := startAtDeadServer(t, js)

	deleted.awaitReport(t, "consumer deleted has no responders")
	jobs.setConsumer(t, deleted.name, 0)
	deleted.await(t, "the end of the report", func() bool { return !deleted.hasAlert(t) })
	expired.awaitReport(t, "consumer expired has no responders")
	ordered.awaitReport(t, "sends neither messages nor heartbeats")

	for r, want := range map[*reader]int{idleJS: 0, idleC: 0, ended: 0, deleted: 1, expired: 1, ordered: 1} {
		if stalls := r.sidecar.stalls(); len(stalls) != want || want == 0 && r.hasAlert(t) {
			t.Errorf("%s: the reports are %+v, want %d; the alert fires: %t", r.name, stalls, want, r.hasAlert(t))
		}
		r.await(t, "as many messages at the server as the program has sent", func() bool {
			sent := r.last(counted).n // before the server's number, which can then only be larger
			return r.server.State().Published[r.name] == int64(sent)
		})
	}
}

func withJetStream(i int, s *cluster.Server) string {
	return serverSettings(i, s) + fmt.Sprintf("jetstream { store_dir: %q }", s.StoreDir())
}

// jobStream is the stream JOBS, with one message.
type jobStream struct {
	server *cluster.Server // for all clients
	js     jetstream.JetStream
	stream jetstream.Stream
}

func createJobs(t *testing.T, server *cluster.Server, replicas int) *jobStream {
	t.Helper()
	j := &jobStream{server: server}
	j.js = testenv.MustGet[jetstream.JetStream](t)(jetstream.New(connect(t, server.URL())))
	testenv.Eventually(t, "a stream with a message", func() bool { // a new cluster must elect its leaders
		var err error
		j.stream, err = j.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs"}, Replicas: replicas})
		if err == nil {
			_, err = j.js.Publish(t.Context(), "jobs", payload(1), jetstream.WithMsgID("1"))
		}
		return err == nil
	})
	return j
}

func (j *jobStream) setConsumer(t *testing.T, name string, inactiveThreshold time.Duration) {
	t.Helper()
	_, err := j.stream.CreateOrUpdateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: name, InactiveThreshold: inactiveThreshold})
	testenv.Must(t, err)
}

// startWorker starts a reader with a consumer of its own, and waits until it has the message.
func (j *jobStream) startWorker(t *testing.T, l library, name, task string) *reader {
	t.Helper()
	j.setConsumer(t, name, 0)
	r := startReader(t, j.server, l, name, task)
	r.awaitLine(t, pulled)
	return r
}

// startAtExpiredConsumer starts a reader whose consumer expires before its first pull request.
func (j *jobStream) startAtExpiredConsumer(t *testing.T, l library) *reader {
	t.Helper()
	const name = "expired"
	j.setConsumer(t, name, 0)
	r := startReader(t, j.server, l, name, "late")
	r.awaitLine(t, waits)
	j.setConsumer(t, name, 100*time.Millisecond)
	r.await(t, "the end of the consumer", func() bool {
		_, err := j.stream.Consumer(t.Context(), name)
		return errors.Is(err, jetstream.ErrConsumerNotFound)
	})
	testenv.Must(t, j.js.Conn().Publish("start", nil))
	return r
}

// startAtDeadServer starts an ordered reader in a cluster, and kills the server that has its consumer. The reader is
// connected to another one.
func startAtDeadServer(t *testing.T, l library) *reader {
	t.Helper()
	servers := cluster.Start(t, cluster.Config{OnLoopback: true, NoLocal: true, Settings: withJetStream})
	jobs := createJobs(t, servers[0], cluster.Size)
	for { // the cluster chooses the consumer's server at random
		r := startReader(t, servers[0], l, "ordered", "ordered")
		r.awaitLine(t, pulled)
		var consumer *jetstream.ConsumerInfo
		r.await(t, "its consumer in the list", func() bool {
			for consumer = range jobs.stream.ListConsumers(t.Context()).Info() {
			}
			return consumer != nil
		})
		for i, s := range servers {
			if i > 0 && consumer.Cluster.Leader == fmt.Sprint("server", i) {
				s.Process.Kill()
				return r
			}
		}
		r.process.Kill()
		r.sidecar.Kill()
		testenv.Must(t, jobs.stream.DeleteConsumer(t.Context(), consumer.Name))
	}
}

// reader is a program that reads JOBS, with a proxy of its own.
type reader struct {
	*client
	server *cluster.Server
	health string // the proxy's address
}

func startReader(t *testing.T, server *cluster.Server, l library, name, task string) *reader {
	t.Helper()
	l.name = name
	health := fmt.Sprint("127.0.0.1:", testenv.Port(t))
	s := startSidecar(t, server.URL(), "--health", health, "--within", "1m")
	return &reader{startClient(t, l, s, s.url, []string{task, "count"}), server, health}
}

func (r *reader) awaitLine(t *testing.T, f flow) {
	t.Helper()
	r.await(t, "the line "+string(f), func() bool { return r.last(f).n > 0 })
}

// awaitReport waits for a report, and checks it in the log, in the metric and in /readyz.
func (r *reader) awaitReport(t *testing.T, cause string) {
	t.Helper()
	r.await(t, "a report", func() bool { return len(r.sidecar.stalls()) > 0 })
	if e := r.sidecar.stalls()[0]; e.Client != r.name || !strings.Contains(e.Text, "JOBS") || !strings.Contains(e.Text, cause) {
		t.Errorf("%s: the report is %+v, want the program, the stream and %q", r.name, e, cause)
	}
	if !r.hasAlert(t) {
		t.Errorf("%s: the metric replay_failed is not 1", r.name)
	}
	status, body := r.get(t, "readyz")
	if status != http.StatusOK || !strings.Contains(body, r.name+": stream JOBS") || !strings.Contains(body, cause) {
		t.Errorf("%s: /readyz is %d, %s", r.name, status, body)
	}
}

var replayFailed = regexp.MustCompile(`(?m)^vigil_client_replay_failed\S* 1$`)

func (r *reader) hasAlert(t *testing.T) bool {
	t.Helper()
	_, metrics := r.get(t, "metrics")
	return replayFailed.MatchString(metrics)
}

func (r *reader) get(t *testing.T, page string) (status int, body string) {
	t.Helper()
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: testenv.Patience}
	response := testenv.MustGet[*http.Response](t)(web.Get("http://" + r.health + "/" + page))
	defer response.Body.Close()
	return response.StatusCode, string(testenv.MustGet[[]byte](t)(io.ReadAll(response.Body)))
}
