//go:build slow

package jetstream

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	stock "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	"vigil/internal/testenv/natsclient"
)

// Tools for nats-server read the streams from /jsz, and find out from the other answers that there are streams.
func TestReport(t *testing.T) {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort, MonitorPort: broker.RandomPort, Participants: []broker.Participant{New(Config{Dir: t.TempDir(), Domain: "hub", Limits: Limits{MaxAckPending: 5000}})}})
	if err != nil {
		t.Fatal(err)
	}
	defer stop(t, b)
	nc, err := natsclient.Connect(b.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}, MaxBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "billing", AckPolicy: jetstream.AckExplicitPolicy}); err != nil {
		t.Fatal(err)
	}
	for range 7 {
		if _, err := js.Publish(t.Context(), "orders", nil); err != nil {
			t.Fatal(err)
		}
	}
	get := func(path string, answer any) {
		t.Helper()
		r, err := http.Get("http://" + b.MonitorAddr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		d := json.NewDecoder(r.Body)
		if err := d.Decode(answer); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
	}
	var all stock.JSInfo
	get("/jsz?consumers=true&config=true&raft=true", &all)
	if all.Disabled || all.Streams != 1 || all.Consumers != 1 || all.Messages != 7 || all.ReservedStore != 1<<20 || all.Config.Domain != "hub" || len(all.AccountDetails) != 1 {
		t.Fatalf("%+v", all)
	}
	stream := all.AccountDetails[0].Streams[0]
	if stream.Name != "ORDERS" || stream.Config.Subjects[0] != "orders" || stream.State.Msgs != 7 || stream.State.Consumers != 1 || stream.Created.IsZero() {
		t.Errorf("%+v", stream)
	}
	if c := stream.Consumer[0]; c.Name != "billing" || c.NumPending != 7 || c.Config.Durable != "billing" {
		t.Errorf("%+v", c)
	}
	for query, want := range map[string]string{"": "0 accounts", "?accounts=1": "1 accounts, 0 streams", "?acc=$G&streams=1": "1 accounts, 1 streams", "?acc=other&streams=1": "0 accounts", "?streams=1&offset=1": "0 accounts"} {
		var part stock.JSInfo
		get("/jsz"+query, &part)
		got := fmt.Sprintf("%d accounts", len(part.AccountDetails))
		if len(part.AccountDetails) > 0 {
			got += fmt.Sprintf(", %d streams", len(part.AccountDetails[0].Streams))
		}
		if got != want || part.Streams != 1 {
			t.Errorf("%q: %s, want %s", query, got, want)
		}
	}
	var varz stock.Varz
	get("/varz", &varz)
	if varz.JetStream.Config == nil || varz.JetStream.Stats.Store == 0 || varz.JetStream.Limits.MaxAckPending != 5000 || !varz.JetStream.Config.Strict {
		t.Errorf("/varz: %+v", varz.JetStream)
	}
}
