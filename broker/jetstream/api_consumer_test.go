package jetstream

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// askAPI sends a request to the API. It returns the decoded answer, or else its status or error.
func askAPI(nc *nats.Conn, verb, payload string) any {
	m, err := nc.Request(api.Prefix+verb, []byte(payload), testenv.Patience)
	if err != nil {
		return err.Error()
	}
	var answer any
	if json.Unmarshal(m.Data, &answer) != nil {
		return fmt.Sprintf("%s %s %s", m.Header.Get("Status"), m.Header.Get("Description"), m.Data)
	}
	return answer
}

// withoutTimes removes the fields of an answer that depend on the time or the server.
func withoutTimes(answer any) any {
	fields, _ := answer.(map[string]any)
	if fields["err_code"] == 10025.0 { // the text is from package json
		delete(fields, "description")
	}
	if e := fields["error"]; e != nil {
		return withoutTimes(e)
	}
	for _, key := range []string{"created", "ts", "last_active", "metadata", "pause_remaining"} {
		delete(fields, key)
	}
	for _, value := range fields {
		withoutTimes(value)
	}
	return answer
}

func TestPauseAndResetSurviveRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := start(t, dir)
	nc := streamtest.Connect(t, b.URL())
	askAPI(nc, "STREAM.CREATE.S", `{"name":"S"}`)
	askAPI(nc, "CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`)
	askAPI(nc, "CONSUMER.CREATE.S.d", `{"stream_name":"S","config":{"direct":true,"deliver_subject":"d"}}`)
	for range 3 {
		if err := nc.Publish("S", nil); err != nil {
			t.Fatal(err)
		}
		askAPI(nc, "CONSUMER.MSG.NEXT.S.c", "")
	}
	askAPI(nc, "CONSUMER.RESET.S.c", `{"seq":2}`)
	askAPI(nc, "CONSUMER.PAUSE.S.c", `{"pause_until":"2200-01-01T00:00:00Z"}`)
	nc.Close()
	stop(t, b)

	nc = streamtest.Connect(t, start(t, dir).URL())
	info := fmt.Sprint(withoutTimes(askAPI(nc, "CONSUMER.INFO.S.c", "")))
	for _, want := range []string{"paused:true", "delivered:map[consumer_seq:0 stream_seq:1]", "num_ack_pending:0", "num_pending:2"} {
		if !strings.Contains(info, want) {
			t.Errorf("%s is missing in %s", want, info)
		}
	}
	if info := fmt.Sprint(askAPI(nc, "CONSUMER.INFO.S.d", "")); !strings.Contains(info, "consumer not found") {
		t.Errorf("the direct consumer was stored: %s", info)
	}
}

// Another client gets the work of a pinned client whose machine is gone, long before
// priority_timeout. That is so even if the messages need no acks.
func TestStalePinnedClient(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	b, network := start(t, ""), new(silentNetwork)
	pinned, err := natsclient.Connect(b.URL(), nats.SetCustomDialer(network), nats.NoReconnect())
	if err != nil {
		t.Fatal(err)
	}
	defer pinned.Close()
	standby := streamtest.Connect(t, b.URL())
	askAPI(standby, "STREAM.CREATE.S", `{"name":"S","storage":"memory"}`)
	askAPI(standby, "CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c",
		"priority_policy":"pinned_client","priority_groups":["g"],"priority_timeout":3600000000000}}`)
	for _, text := range []string{"one", "two"} {
		if _, err := standby.Request("S", []byte(text), testenv.Patience); err != nil {
			t.Fatal(err)
		}
	}
	next := func(nc *nats.Conn, want string) (pinID string) {
		sub, err := nc.SubscribeSync(nc.NewInbox()) // Request would not accept a message with another subject
		if err == nil {
			err = nc.PublishRequest(api.Prefix+"CONSUMER.MSG.NEXT.S.c", sub.Subject, []byte(`{"group":"g"}`))
		}
		if err != nil {
			t.Fatal(err)
		}
		m, err := sub.NextMsg(testenv.Patience)
		if err != nil || string(m.Data) != want {
			t.Fatalf("got %v, %v; want %s", m, err, want)
		}
		return m.Header.Get("Nats-Pin-Id")
	}
	first := next(pinned, "one")
	network.losePower(t)
	cutAt := time.Now()
	if second := next(standby, "two"); first == "" || second == "" || second == first {
		t.Errorf("the pin IDs are %q and %q", first, second)
	}
	t.Logf("the other client took over after %v", time.Since(cutAt))
}
