package publisher_test

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

func TestNeedReceiverReportsEachMessage(t *testing.T) {
	runJob(t, publisher.Config{NeedReceiver: true}, func(t *testing.T, j *job) {
		j.publish(t, 3000)
		if err := j.PublishSync(t.Context(), "orders", nil); !errors.Is(err, publisher.ErrNoReceiver) {
			t.Errorf("without a subscriber, PublishSync returns %v", err)
		}
		j.serve(t, func(_ *subscriber.Subscriber, m *subscriber.Msg) { _ = m.Respond(t.Context(), nil) })
		j.publish(t, 5)
		testenv.Must(t, j.PublishSync(t.Context(), "orders", nil))
		testenv.Must(t, j.PublishMsg(t.Context(), &publisher.Msg{Subject: "typo", Reply: "own"}))
		testenv.Must(t, j.Close())
		var reported int64
		for _, e := range j.events.All(publisher.EventNoReceiver) {
			reported += e.Unconfirmed.Messages
			if e.Subject != "orders" || e.Err != publisher.ErrNoReceiver {
				t.Errorf("the event is %v", e)
			}
		}
		if reported != 3001 {
			t.Errorf("the events count %d messages, want 3001", reported)
		}
	})
}

func TestNeedReceiverReturnsKeptMessages(t *testing.T) {
	runJob(t, publisher.Config{NeedReceiver: true, KeepUnconfirmed: 1 << 20}, func(t *testing.T, j *job) {
		sent := []publisher.Msg{{Subject: "a", Data: []byte("1")}, {Subject: "b", Header: publisher.Header{"K": {"v"}}, Data: []byte("2")}}
		for _, m := range sent {
			testenv.Must(t, j.PublishMsg(t.Context(), &m))
		}
		if e := j.events.Nth(t, publisher.EventNoReceiver, 1); !reflect.DeepEqual(e.AtRisk, sent) {
			t.Errorf("the event has %#v", e.AtRisk)
		}
	})
}

func TestNeedReceiverReportsARefusal(t *testing.T) {
	t.Parallel()
	s := natsserver.Start(t, server.Options{JetStream: true, StoreDir: t.TempDir()})
	var events eventlog.Log
	cfg := publisher.Config{NeedReceiver: true, OnEvent: events.Add}
	pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), s.ClientURL(), cfg))
	defer pub.Close()
	_, err := pub.EnsureStream(t.Context(), publisher.StreamConfig{Name: "JOBS", Subjects: []string{"jobs"}})
	testenv.Must(t, err)
	testenv.Must(t, pub.Publish(t.Context(), "jobs", nil))
	testenv.Must(t, pub.PublishMsg(t.Context(), &publisher.Msg{Subject: "jobs", Header: publisher.Header{"Nats-Expected-Stream": {"OTHER"}}}))
	e := events.Nth(t, publisher.EventNoReceiver, 1)
	if _, isRefusal := errors.AsType[*publisher.JetStreamError](e.Err); !isRefusal || e.Subject != "jobs" || e.Unconfirmed.Messages != 1 {
		t.Errorf("the event is %v", e)
	}
}

// A program with both settings relies on a guarantee that only StoreAsync gives.
func TestNeedReceiverIsRefusedWithConfirmed(t *testing.T) {
	_, err := publisher.Connect(t.Context(), "nats://127.0.0.1:1", publisher.Config{NeedReceiver: true, Confirmed: true})
	if err == nil || !strings.Contains(err.Error(), "StoreAsync") {
		t.Errorf("Connect returns %v", err)
	}
}
