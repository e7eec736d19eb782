package jetstream

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/jetstream/internal/api"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsclient"
	"vigil/internal/testsupport/testenv/natsserver"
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

func TestConsumerRequestsLikeStock(t *testing.T) {
	t.Parallel()
	ours := connect(t, start(t, "").URL())
	stock := connect(t, natsserver.Start(t, server.Options{JetStream: true, StoreDir: t.TempDir()}).ClientURL())
	for _, nc := range []*nats.Conn{ours, stock} {
		askAPI(nc, "STREAM.CREATE.S", `{"name":"S","storage":"memory"}`)
		for range 3 {
			if _, err := nc.Request("S", []byte("m"), testenv.Patience); err != nil {
				t.Fatal(err)
			}
		}
	}
	// Each line has the subject and the payload of a request. For CREATE, it has the fields of the
	// configuration.
	for line := range strings.Lines(`CREATE.S.a "ack_policy":"explicit","priority_policy":"none","deliver_group":"q","max_expires":-1,"max_bytes":-1
		MSG.NEXT.S.a {"min_pending":1}
		MSG.NEXT.S.a {"id":"x"}
		MSG.NEXT.S.a {"priority":10}
		MSG.NEXT.S.a {"expires":-1}
		MSG.NEXT.S.a {"group":"g"}
		RESET.S.a
		RESET.S.a {"seq":3}
		RESET.S.a {"seq":9}
		RESET.S.a x
		PAUSE.S.a {"pause_until":"2200-01-01T01:00:00+01:00"}
		CREATE.S.a "ack_policy":"explicit","description":"still paused"
		PAUSE.S.a
		PAUSE.S.missing
		INFO.S.a {"a":1}
		DELETE.S.a x
		CREATE.S.b "deliver_policy":"by_start_sequence","opt_start_seq":2,"pause_until":"2200-01-01T00:00:00Z"
		RESET.S.b {"seq":1}
		CREATE.S.c "deliver_policy":"new","priority_policy":"pinned_client","priority_groups":["g","h"]
		RESET.S.c {"seq":1}
		MSG.NEXT.S.c {}
		MSG.NEXT.S.c {"group":"x"}
		UNPIN.S.c {"group":"h"}
		UNPIN.S.c {"group":"x"}
		UNPIN.S.c {"group":"a b"}
		UNPIN.S.c {}
		CREATE.S.d "ack_policy":"flow_control","deliver_subject":"d","rate_limit_bps":8,"sourcing":true
		CREATE.S.d "ack_policy":"flow_control","deliver_subject":"d"
		CREATE.S.e "direct":true,"deliver_subject":"e","inactive_threshold":3600000000000
		CREATE.S.x "direct":true
		CREATE.S.x "direct":true,"deliver_subject":"x","durable_name":"x"
		CREATE.S.x "rate_limit_bps":8
		CREATE.S.x "ack_policy":"flow_control"
		CREATE.S.x "ack_policy":"flow_control","deliver_subject":"x","max_ack_pending":-1
		CREATE.S.x "ack_policy":"flow_control","deliver_subject":"x","ack_wait":1
		CREATE.S.x "ack_policy":"flow_control","deliver_subject":"x","max_deliver":1
		CREATE.S.x "ack_policy":"flow_control","deliver_subject":"x"},"pedantic":true,"config":{
		CREATE.S.x "max_deliver":-2},"pedantic":true,"config":{
		CREATE.S.x "backoff":[1]},"pedantic":true,"config":{
		CREATE.S.x },"action":"x","config":{
		CREATE.S.x "ack_policy":"x"
		CREATE.S.x "priority_policy":"x"
		CREATE.S.x "priority_policy":"overflow"
		CREATE.S.x "priority_policy":"overflow","priority_groups":[""]
		CREATE.S.x "priority_policy":"overflow","priority_groups":["a.b"]
		CREATE.S.x "priority_policy":"overflow","deliver_subject":"x"
		CREATE.S.x "priority_groups":["g"]
		CREATE.S.x "priority_timeout":1
		CREATE.S.x "deliver_policy":"last_per_subject","filter_subject":"S","opt_start_seq":1
		CREATE.S.x/y
		DURABLE.CREATE.S.x {"stream_name":"S","config":{}}
		NAMES.S`) {
		verb, payload, _ := strings.Cut(strings.TrimSpace(line), " ")
		if strings.HasPrefix(verb, "CREATE") {
			if !strings.HasSuffix(verb, ".x") && !strings.Contains(payload, "direct") && payload != "" {
				payload += `,"durable_name":"` + verb[len(verb)-1:] + `"` // it must not expire during the test
			}
			payload = `{"stream_name":"S","config":{` + payload + `}}`
		}
		got, want := withoutTimes(askAPI(ours, "CONSUMER."+verb, payload)), withoutTimes(askAPI(stock, "CONSUMER."+verb, payload))
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s %s:\n got %v\nwant %v", verb, payload, got, want)
		}
	}

	var info struct{ Created time.Time }
	text, _ := json.Marshal(askAPI(stock, "STREAM.INFO.S", ""))
	if err := json.Unmarshal(text, &info); err != nil {
		t.Fatal(err)
	}
	request := &nats.Msg{Subject: api.Prefix + "CONSUMER.CREATE.S", Data: []byte(`{"stream_name":"S","config":{"direct":true,"deliver_subject":"i"}}`),
		Header: nats.Header{headerOriginID: {(&stream{created: info.Created}).identity()}}}
	for nc, wantMismatch := range map[*nats.Conn]bool{ours: true, stock: false} {
		m, err := nc.RequestMsg(request, testenv.Patience)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(m.Data), `"err_code":10225`) != wantMismatch {
			t.Errorf("with the identity of nats-server's stream: %s", m.Data)
		}
	}
}

func TestPauseAndResetSurviveRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := start(t, dir)
	nc := connect(t, b.URL())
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

	nc = connect(t, start(t, dir).URL())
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
	standby := connect(t, b.URL())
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
