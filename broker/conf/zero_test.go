//go:build slow

package conf

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	stock "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testenv/natsclient"
)

// Values of settings that inWords shows as words.
const (
	nothing   = 0
	unlimited = math.MaxInt64
)

// settings read a number from the configuration of this broker (ours) and of nats-server (theirs).
var settings = map[string]struct {
	ours   func(*File) int64
	theirs func(*stock.Options) int64
}{
	"port": {
		func(f *File) int64 { return int64(f.Broker.WithDefaults().Port) },
		func(o *stock.Options) int64 { return anyPort(o.Port) }},
	"http_port": {
		func(f *File) int64 { return int64(f.Broker.MonitorPort) },
		func(o *stock.Options) int64 { return int64(o.HTTPPort) }},
	"max_payload": {
		func(f *File) int64 { return limitBut(maxPayload, f.Broker.WithDefaults().MaxPayload) },
		func(o *stock.Options) int64 { return limitBut(-1, int(o.MaxPayload)) }},
	"max_control_line": {
		func(f *File) int64 { return int64(f.Broker.WithDefaults().MaxControlLine) },
		func(o *stock.Options) int64 { return int64(o.MaxControlLine) }},
	"max_pending": {
		func(f *File) int64 { return int64(f.Broker.WithDefaults().MaxPending) },
		func(o *stock.Options) int64 { return o.MaxPending }},
	"max_connections": {
		func(f *File) int64 { return int64(max(f.Broker.WithDefaults().MaxConnections, nothing)) },
		func(o *stock.Options) int64 { return int64(max(o.MaxConn, nothing)) }},
	"max_subscriptions": {
		func(f *File) int64 { return limitBut(math.MaxInt, f.Broker.WithDefaults().MaxSubscriptions) },
		func(o *stock.Options) int64 { return limitBut(0, max(o.MaxSubs, 0)) }},
	"max_sub_tokens": {
		func(f *File) int64 { return int64(f.Broker.MaxSubTokens) },
		func(o *stock.Options) int64 { return int64(o.MaxSubTokens) }},
	"ping_interval": {
		func(f *File) int64 { return int64(f.Broker.WithDefaults().PingInterval) },
		func(o *stock.Options) int64 { return int64(o.PingInterval) }},
	"ping_max": {
		func(f *File) int64 { return int64(f.Broker.WithDefaults().PingMax) },
		func(o *stock.Options) int64 { return int64(o.MaxPingsOut) }},
	"write_deadline": {
		func(f *File) int64 { return int64(f.Broker.WithDefaults().WriteDeadline) },
		func(o *stock.Options) int64 { return int64(o.WriteDeadline) }},
	"lame_duck_duration": {
		func(f *File) int64 { return int64(f.Broker.WithDefaults().LameDuckDuration) },
		func(o *stock.Options) int64 { return int64(o.LameDuckDuration) }},
	"lame_duck_grace_period": {
		func(f *File) int64 { return int64(f.Broker.WithDefaults().LameDuckGrace) },
		func(o *stock.Options) int64 { return int64(o.LameDuckGracePeriod) }},
	"authorization.timeout": {
		func(f *File) int64 { return int64(f.Broker.WithDefaults().AuthTimeout) },
		func(o *stock.Options) int64 { return int64(o.AuthTimeout * float64(time.Second)) }},
	"tls.timeout": {
		func(f *File) int64 { return int64(f.Broker.WithDefaults().TLS.Timeout) },
		func(o *stock.Options) int64 { return int64(o.TLSTimeout * float64(time.Second)) }},
	"tls.connection_rate_limit": {
		func(f *File) int64 { return int64(f.Broker.TLS.MaxRate) },
		func(o *stock.Options) int64 { return max(o.TLSRateLimit, 0) }},
	"allow_responses.max": {
		func(f *File) int64 { return orLess(f.Broker.Users[0].Permissions.Responses.Max, 1) },
		func(o *stock.Options) int64 { return orLess(o.Users[0].Permissions.Response.MaxMsgs, 1) }},
	"allow_responses.expires": {
		func(f *File) int64 {
			return orLess(int(f.Broker.Users[0].Permissions.Responses.Expires), int(2*time.Minute))
		},
		func(o *stock.Options) int64 {
			return orLess(int(o.Users[0].Permissions.Response.Expires), int(2*time.Minute))
		}},
	"cluster.port": {noPort, func(o *stock.Options) int64 { return int64(o.Cluster.Port) }},
	"leafnodes.port": {
		func(f *File) int64 {
			if f.Broker.LeafPort == nil {
				return nothing
			}
			return int64(f.Broker.LeafPort.Port)
		},
		func(o *stock.Options) int64 { return int64(o.LeafNode.Port) }},
	"mqtt.port": {noPort, func(o *stock.Options) int64 { return int64(o.MQTT.Port) }},
	"websocket.port": {
		func(f *File) int64 {
			if f.WebSocket == nil {
				return nothing
			}
			return anyPort(f.WebSocket.Port)
		},
		func(o *stock.Options) int64 { return int64(o.Websocket.Port) }},
	"websocket.handshake_timeout": {
		func(f *File) int64 { return limitBut(-1, int(f.WebSocket.HandshakeTimeout)) },
		func(o *stock.Options) int64 { return limitBut(-1, int(o.Websocket.HandshakeTimeout/time.Second)) }},
}

// noPort is the port of a protocol that this broker does not support.
func noPort(*File) int64 { return nothing }

// orLess returns a limit, where 0 means the standard one and a negative value means no limit.
func orLess(limit, standard int) int64 {
	switch {
	case limit == 0:
		return int64(standard)
	case limit < 0:
		return unlimited
	}
	return int64(limit)
}

// anyPort returns -1 for port 0. For both brokers it means any free port.
func anyPort(port int) int64 {
	if port == 0 {
		return broker.RandomPort
	}
	return int64(port)
}

// limitBut returns a limit, where the value none means no limit.
func limitBut(none, limit int) int64 {
	if limit == none {
		return unlimited
	}
	return int64(limit)
}

// 0 and -1 mean the same as in nats-server. A star marks values that nats-server accepts and this
// broker refuses: clients would be closed at once or at their first PING, or the port is for an
// unsupported protocol.
func TestZeros(t *testing.T) {
	dir, _, _ := certificates(t)
	certs := fmt.Sprintf("cert_file: %q, key_file: %q", dir+"/server.pem", dir+"/server-key.pem")
	for key, means := range map[string][2]string{ // 0, -1
		"port":                        {"default", "-1"},
		"http_port":                   {"default", "-1"},
		"max_payload":                 {"default", "unlimited"},
		"max_control_line":            {"default", "* refused"},
		"max_pending":                 {"default", "refused"},
		"max_connections":             {"nothing", "nothing"},
		"max_subscriptions":           {"default", "default"},
		"max_sub_tokens":              {"refused", "refused"},
		"ping_interval":               {"default", "* refused"},
		"ping_max":                    {"default", "* refused"},
		"write_deadline":              {"default", "* refused"},
		"lame_duck_duration":          {"refused", "refused"},
		"lame_duck_grace_period":      {"default", "refused"},
		"authorization.timeout":       {"default", "* refused"},
		"tls.timeout":                 {"default", "* refused"},
		"tls.connection_rate_limit":   {"default", "default"},
		"allow_responses.max":         {"default", "unlimited"},
		"allow_responses.expires":     {"default", "unlimited"},
		"cluster.port":                {"default", "* refused"},
		"leafnodes.port":              {"default", "-1"},
		"mqtt.port":                   {"default", "* refused"},
		"websocket.port":              {"default", "-1"},
		"websocket.handshake_timeout": {"default", "unlimited"},
	} {
		within, name, nested := strings.Cut(key, ".")
		if !nested {
			within, name = "", key
		}
		file := func(value string) string {
			if value != "" {
				value = name + ": " + value
			}
			switch {
			case within == "tls":
				value = certs + ", " + value
			case name == "handshake_timeout":
				value = "port: 1, no_tls: true, " + value
			case within == "websocket":
				value = "no_tls: true, " + value
			}
			if within != "" {
				value = within + " { " + value + " }"
			}
			if within == "allow_responses" {
				value = "authorization { users: [ {user: a, password: b, permissions: { " + value + " } } ] }"
			}
			return write(t, "test.conf", value)
		}
		for i, value := range []string{"0", "-1"} {
			if strings.HasPrefix(name, "lame_duck") || name == "expires" {
				value = `"` + value + `s"` // nats-server wants a string
			}
			want, onlyOurs := strings.CutPrefix(means[i], "* ")
			if got := inWords(ourSetting(key, file(value)), ourSetting(key, file(""))); got != want {
				t.Errorf("%s: %s: %s, want %s", key, value, got, want)
			}
			if onlyOurs {
				continue
			}
			if got := inWords(theirSetting(key, file(value)), theirSetting(key, file(""))); got != want {
				t.Errorf("%s: %s: nats-server has %s, want %s", key, value, got, want)
			}
		}
	}
}

const refused = math.MinInt64

func ourSetting(key, path string) int64 {
	f, err := Read(path)
	if err != nil {
		return refused
	}
	return settings[key].ours(f)
}

func theirSetting(key, path string) int64 {
	o, err := stock.ProcessConfigFile(path)
	if err == nil {
		_, err = stock.NewServer(o) // sets the defaults
	}
	if err != nil {
		return refused
	}
	return settings[key].theirs(o)
}

func inWords(value, standard int64) string {
	switch value {
	case refused:
		return "refused"
	case standard:
		return "default"
	case nothing:
		return "nothing"
	case unlimited:
		return "unlimited"
	}
	return fmt.Sprint(value)
}

// The broker refuses clients of an account that may have no subscriptions. nats-server closes them 20
// ms later.
func TestAccountWithoutSubscriptions(t *testing.T) {
	addr, _ := startVigil(t, write(t, "test.conf", "no_auth_user: a\naccounts { A { users: [ {user: a, password: a} ], limits { max_subscriptions: 0 } } }"))
	if _, err := natsclient.Connect("nats://" + addr); err == nil || !strings.Contains(err.Error(), "maximum subscriptions exceeded") {
		t.Error(err)
	}
}

// Limits of streams mean the same as in nats-server: both brokers give the same responses.
func TestZerosOfStreams(t *testing.T) {
	const account = "no_auth_user: u\naccounts { A { users: [ {user: u, password: p} ], jetstream "
	var all sync.WaitGroup // the subtests mostly wait, so all run at the same time
	defer all.Wait()
	for n, text := range []string{
		"jetstream { DIR, max_memory_store: 0, max_file_store: 0 }",
		"jetstream { DIR, max_memory_store: -1, max_file_store: -1 }",
		`jetstream { DIR, max_memory_store: "", max_file_store: "1G" }`,
		"jetstream { DIR }\n" + account + "{ max_memory: 0, max_file: -1, max_streams: 0, max_consumers: 0 } } }",
		"jetstream { DIR }\n" + account + "{ max_memory: -1, max_file: 0, max_streams: -1, max_consumers: -1 } } }",
		"jetstream { DIR }\n" + account + "{ max_streams: 2, max_consumers: 1 } } }",
		`jetstream { DIR, limits { max_ack_pending: 0, max_request_batch: 0, default_max_consumers: 0, duplicate_window: "0s" } }`,
		`jetstream { DIR, limits { max_ack_pending: -1, max_request_batch: -1, default_max_consumers: -1, duplicate_window: "-1s" } }`,
		`jetstream { DIR, limits { max_ack_pending: 100, max_request_batch: 10, default_max_consumers: 3, duplicate_window: "1m" } }`,
		"jetstream { DIR, limits { default_max_consumers: 1 } }\n" + account + "{ max_consumers: 2 } } }",
		"jetstream { DIR, limits { max_ack_pending: 100 } }\n" + account + "{ max_ack_pending: 150 } } }",
		"jetstream { DIR }\n" + account + "{ max_ack_pending: 100, mem_max_stream_bytes: 1000, disk_max_stream_bytes: 2000 } } }",
		"jetstream { DIR }\n" + account + "{ max_bytes_required: true, max_ack_pending: 0, mem_max_stream_bytes: 0, disk_max_stream_bytes: 0 } } }",
		"jetstream { DIR }\n" + account + "{ max_bytes_required: false, max_ack_pending: -1, mem_max_stream_bytes: -1, disk_max_stream_bytes: -1 } } }",
	} {
		compare := func(t *testing.T) {
			var got [2]string
			for i, start := range []func(*testing.T, string) string{startStreams, startStockStreams} {
				dir := t.TempDir()
				got[i] = useStreams(t, start(t, write(t, "test.conf", strings.ReplaceAll(text, "DIR", fmt.Sprintf("store_dir: %q", dir)))))
			}
			if got[0] != got[1] {
				t.Errorf("%s:\n got %s\nwant %s", text, got[0], got[1])
			}
		}
		all.Go(func() { t.Run(strconv.Itoa(n), compare) })
	}
}

// useStreams creates and updates a stream of each storage type and its consumers, publishes a message
// and fetches some. It returns the error codes, and the limits of the streams and consumers.
func useStreams(t *testing.T, url string) string {
	t.Helper()
	nc, err := natsclient.Connect(url)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	var got strings.Builder
	for _, storage := range []string{"memory", "file"} {
		stream := func(more string) string { return `{"name":"` + storage + `","storage":"` + storage + `"` + more + `}` }
		consumer := func(name, more string) [2]string {
			return [2]string{"$JS.API.CONSUMER.CREATE." + storage + "." + name,
				`{"stream_name":"` + storage + `","config":{"name":"` + name + `","ack_policy":"explicit"` + more + `}}`}
		}
		for _, request := range [][2]string{
			{"$JS.API.STREAM.CREATE." + storage, stream(``)},
			{"$JS.API.STREAM.CREATE." + storage, stream(`,"max_bytes":1500`)},
			{"$JS.API.STREAM.UPDATE." + storage, stream(`,"max_bytes":2500`)},
			{"$JS.API.STREAM.UPDATE." + storage, stream(`,"max_bytes":900,"duplicate_window":90000000000`)},
			{storage, "text"},
			consumer("C", ``),
			consumer("C", `,"max_ack_pending":120`),
			consumer("C", `,"max_ack_pending":-1,"max_batch":5`),
			consumer("C", `,"max_batch":11`),
			consumer("C", ``),
			{"$JS.API.CONSUMER.MSG.NEXT." + storage + ".C", `{"batch":11,"no_wait":true}`},
			consumer("D", `,"deliver_subject":"d","max_batch":11`),
			consumer("E", ``),
			consumer("F", ``),
		} {
			var answer struct {
				Error struct {
					Code int `json:"err_code"`
				}
				Config struct {
					MaxBytes   int `json:"max_bytes"`
					Window     int `json:"duplicate_window"`
					AckPending int `json:"max_ack_pending"`
					Batch      int `json:"max_batch"`
				}
			}
			m, err := nc.Request(request[0], []byte(request[1]), testTimeout)
			switch {
			case err != nil:
			case strings.Contains(request[0], "MSG.NEXT"):
				fmt.Fprintf(&got, "%s %s, ", m.Data, m.Header.Get("Description"))
			default:
				err = json.Unmarshal(m.Data, &answer)
			}
			if err == nats.ErrNoResponders {
				answer.Error.Code, err = 503, nil
			}
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&got, "%s %d, %v\n", request[0], answer.Error.Code, answer.Config)
		}
	}
	return got.String()
}

func startStreams(t *testing.T, path string) (url string) {
	t.Helper()
	f, err := Read(path)
	if err != nil {
		t.Fatal(err)
	}
	cfg := f.Broker
	cfg.Host, cfg.Port = "127.0.0.1", broker.RandomPort
	cfg.Participants = []broker.Participant{jetstream.NewFor(*f.JetStream, f.StreamAccounts)}
	cfg.AuthTimeout = testTimeout // a busy machine can miss the default
	b, err := broker.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return b.URL()
}

func startStockStreams(t *testing.T, path string) (url string) {
	t.Helper()
	addr, _ := startStock(t, path)
	return "nats://" + addr
}

// Without file storage the broker needs no directory, and creates none.
func TestNoFileStorageNeedsNoDirectory(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("VIGIL_STORE_DIR", dir)
	url := startStreams(t, write(t, "test.conf", "jetstream { max_memory_store: 100MB, max_file_store: 0 }"))
	if got := useStreams(t, url); !strings.Contains(got, "CREATE.memory 0,") || !strings.Contains(got, "CREATE.file 10047,") {
		t.Error(got)
	}
	if made, err := os.ReadDir(dir); err != nil || len(made) > 0 {
		t.Errorf("in the default directory there is %v: %v", made, err)
	}
}
