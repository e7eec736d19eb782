//go:build slow

package nofalsealarm_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// In a short network outage, the broker closes only the worker that holds a job, and one that would get this job next.
func TestShortCutClosesOnlyWorkers(t *testing.T) {
	t.Parallel()
	server := rig.NewHostWith(t, fault.PacketsDropped, lab.Vigil, rig.StoreEnv+"="+t.TempDir())
	connect := func() *nats.Conn {
		nc, err := natsclient.Connect(server.URL(), nats.NoReconnect())
		testenv.Must(t, err)
		t.Cleanup(nc.Close)
		return nc
	}
	former, holder, next := connect(), connect(), connect()
	js, err := jetstream.New(former, jetstream.WithDefaultTimeout(testenv.Patience))
	testenv.Must(t, err)
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "JOBS"})
	testenv.Must(t, err)
	_, err = stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "c", AckWait: time.Hour})
	testenv.Must(t, err)

	const pull = "$JS.API.CONSUMER.MSG.NEXT.JOBS.c"
	for _, nc := range []*nats.Conn{former, holder, next} {
		testenv.Must(t, nc.Publish("JOBS", nil))
		job, err := nc.Request(pull, nil, testenv.Patience)
		testenv.Must(t, err)
		if nc != holder {
			testenv.Must(t, job.AckSync(nats.AckWait(testenv.Patience)))
		}
	}
	testenv.Must(t, next.PublishRequest(pull, next.NewRespInbox(), nil))
	testenv.Must(t, next.FlushTimeout(testenv.Patience))

	testenv.Must(t, server.Site.Cut(fault.Both))
	time.Sleep(6 * time.Second) // the length of the outage
	testenv.Must(t, server.Site.Mend())

	testenv.Must(t, former.FlushTimeout(testenv.Patience))
	for name, nc := range map[string]*nats.Conn{"holder": holder, "next worker": next} {
		if err := nc.FlushTimeout(testenv.Patience); err == nil {
			t.Errorf("the %s is still connected", name)
		}
	}
	_, err = former.Request(pull, nil, testenv.Patience) // the holder's job, long before ack_wait
	testenv.Must(t, err)
}
