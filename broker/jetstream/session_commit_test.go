package jetstream_test

import (
	"io/fs"
	"maps"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/broker/jetstream"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

// connectToStore starts a broker with the streams in dir, and returns a connection to it.
func connectToStore(t *testing.T, dir string) *nats.Conn {
	streams := jetstream.New(jetstream.Config{Dir: dir})
	b := brokertest.Start(t, brokertest.Config{Broker: broker.Config{Participants: []broker.Participant{streams}}})
	nc := testenv.MustGet[*nats.Conn](t)(nats.Connect("", nats.InProcessServer(b)))
	t.Cleanup(nc.Close)
	return nc
}

// deliverJob stores one message in the stream JOBS, and returns it as the consumer C has delivered it.
func deliverJob(t *testing.T, nc *nats.Conn) *nats.Msg {
	streamtest.Ask(t, nc, `$JS.API.STREAM.CREATE.JOBS {"name":"JOBS"}`)
	streamtest.Ask(t, nc, `$JS.API.CONSUMER.CREATE.JOBS.C {"stream_name":"JOBS","config":{"durable_name":"C","ack_policy":"explicit"}}`)
	streamtest.Ask(t, nc, "JOBS job")
	return testenv.MustGet[*nats.Msg](t)(nc.Request("$JS.API.CONSUMER.MSG.NEXT.JOBS.C", nil, testenv.Patience))
}

// A broker that crashes 0.1 s after an ack still has it. Other input in that time does not delay the commit.
func TestAckIsWrittenSoon(t *testing.T) {
	for name, isBusy := range map[string]bool{"idle": false, "busy": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir, crashed := t.TempDir(), t.TempDir()
				nc := connectToStore(t, dir)
				testenv.Must(t, deliverJob(t, nc).Ack())
				time.Sleep(90 * time.Millisecond)
				if isBusy {
					streamtest.Ask(t, nc, "$JS.API.INFO")
				}
				time.Sleep(10 * time.Millisecond)
				synctest.Wait()
				testenv.Must(t, os.CopyFS(crashed, os.DirFS(dir)))

				info := streamtest.Ask(t, connectToStore(t, crashed), "$JS.API.CONSUMER.INFO.JOBS.C")
				if info["num_pending"] != 0. || info["num_ack_pending"] != 0. {
					t.Errorf("the ack is lost: %v", info)
				}
			})
		})
	}
}

// readFiles returns the content of all files below dir, by path.
func readFiles(t *testing.T, dir string) map[string]string {
	files, root := make(map[string]string), os.DirFS(dir)
	testenv.Must(t, fs.WalkDir(root, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(root, path)
		files[path] = string(content)
		return err
	}))
	return files
}

// Pull requests that only get heartbeats and expire cause no commit.
func TestIdleBrokerWritesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		nc := connectToStore(t, dir)
		testenv.Must(t, deliverJob(t, nc).AckSync())
		inbox := testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync(nats.NewInbox()))
		synctest.Wait()
		before := readFiles(t, dir)
		for range 10 {
			testenv.Must(t, nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.JOBS.C", inbox.Subject, []byte(`{"batch":1,"expires":5000000000,"idle_heartbeat":1000000000}`)))
			time.Sleep(6 * time.Second)
		}
		if statuses, _, _ := inbox.Pending(); statuses < 50 {
			t.Errorf("%d heartbeats and timeouts have arrived, want 50", statuses)
		}
		if !maps.Equal(readFiles(t, dir), before) {
			t.Error("the files have changed")
		}
	})
}
