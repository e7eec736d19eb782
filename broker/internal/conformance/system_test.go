//go:build slow

package conformance

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testkit/pki"
)

const systemConf = `
accounts {
	A: { users: [ {user: a, password: a, permissions: {publish: {allow: ["x", "$SYS.>"]}, subscribe: {deny: ["y q"]}, allow_responses: {max: 3, expires: "1m"}}} ] }
	$SYS: { users: [ {user: s, password: s} ] }
}`

// TestQuestions sends the requests of the nats tool to both brokers. Vigil's answers must have the
// same keys, or some of them. A client that may not send a request must get the same error.
func TestQuestions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		user, subject, payload string
		equal                  bool // the answers must be equal, not only have the same keys
	}{
		{"a", "$SYS.REQ.USER.INFO", "", true},
		{"s", "$SYS.REQ.USER.INFO", "", true},
		{"s", "$SYS.REQ.SERVER.PING", "", false},
		{"s", "$SYS.REQ.SERVER.PING.STATSZ", "", false},
		{"s", "$SYS.REQ.SERVER.PING.IDZ", "", false},
		{"s", "$SYS.REQ.SERVER.PING.VARZ", "", false},
		{"s", "$SYS.REQ.SERVER.PING.CONNZ", `{"auth":true,"subscriptions_detail":true,"limit":2,"acc":"A"}`, false},
		{"s", "$SYS.REQ.SERVER.PING.SUBSZ", `{"subscriptions":true}`, false},
		{"s", "$SYS.REQ.SERVER.PING.HEALTHZ", "", false},
		{"s", "$SYS.REQ.SERVER.PING.ACCOUNTZ", `{"account":"A"}`, false},
		{"s", "$SYS.REQ.SERVER.PING.IPQUEUESZ", `{"filter":"none"}`, true},
		{"s", "$SYS.REQ.SERVER.PING.RAFTZ", "", true},
		{"s", "$SYS.REQ.ACCOUNT.A.JSZ", "", false},
		{"s", "$SYS.REQ.ACCOUNT.A.CONNZ", "", false},
		{"s", "$SYS.REQ.ACCOUNT.A.SUBSZ", "", false},
		{"s", "$SYS.REQ.ACCOUNT.A.INFO", "", false},
		{"s", "$SYS.REQ.ACCOUNT.A.STATZ", `{"include_unused":true}`, false},
		{"s", "$SYS.REQ.ACCOUNT.$SYS.CONNS", "", false},
		{"a", "$SYS.REQ.ACCOUNT.A.CONNS", "", false},
		{"s", "$SYS.REQ.ACCOUNT.missing.INFO", "", false},
		{"s", "$SYS.REQ.ACCOUNT.A.UNKNOWN", "", false},
		{"a", "$SYS.REQ.ACCOUNT.A.CONNZ", "", false},
		{"a", "$SYS.REQ.SERVER.PING.CONNZ", "", false},
		{"a", "$SYS.REQ.ACCOUNT.PING.STATZ", "", false},
		{"a", "$SYS.REQ.SERVER.PING", "", false},
		{"a", "$SYS.REQ.SERVER.PING.VARZ", "", false},
	} {
		t.Run(c.user+" "+c.subject, func(t *testing.T) {
			t.Parallel()
			var said [2]any
			for i, r := range []*rival{startStockWith(t, systemConf), startVigilWith(t, systemConf)} {
				nc, err := natsclient.Connect("nats://"+r.addr, nats.UserInfo(c.user, c.user), nats.NoEcho())
				testenv.Must(t, err)
				defer nc.Close()
				m, err := nc.Request(c.subject, []byte(c.payload), patience)
				if err != nil {
					said[i] = err.Error()
					continue
				}
				var answer map[string]any
				testenv.Must(t, json.Unmarshal(m.Data, &answer))
				if said[i] = answer; c.equal {
					said[i] = answer["data"]
				}
			}
			if diff := difference("", said[0], said[1], c.equal); diff != "" {
				t.Errorf("%s\nnats-server: %v\nVigil: %v", diff, said[0], said[1])
			}
		})
	}
}

// The system account may send a request to one server by its ID; other accounts may not.
func TestRequestsByServerID(t *testing.T) {
	t.Parallel()
	b := start(t, broker.Config{Users: []broker.User{
		{Name: "s", Account: broker.DefaultSystemAccount, Proof: broker.Password("s")},
		{Name: "a", Account: "A", Proof: broker.Password("a")},
	}})
	for _, c := range []struct {
		user, request string
		answered      bool
	}{
		{"s", b.ID() + ".VARZ", true},
		{"s", b.ID() + ".CONNZ", true},
		{"s", b.ID(), false},
		{"s", "OTHER.VARZ", false},
		{"a", b.ID() + ".CONNZ", false},
		{"s", b.ID() + ".KICK", true},
		{"s", b.ID() + ".LDM", true},
		{"s", b.ID() + ".RELOAD", false}, // there is no Config.OnReload
		{"s", "PING.KICK", false},
		{"s", "PING.LDM", false},
		{"a", b.ID() + ".KICK", false},
		{"a", b.ID() + ".LDM", false},
	} {
		nc, err := natsclient.Connect(b.URL(), nats.UserInfo(c.user, c.user))
		testenv.Must(t, err)
		defer nc.Close()
		if _, err := nc.Request("$SYS.REQ.SERVER."+c.request, nil, patience); (err == nil) != c.answered {
			t.Errorf("%s, %s: %v, want an answer: %v", c.user, c.request, err, c.answered)
		}
	}
}

// Both brokers send the same events to the system account when a client connects and disconnects.
func TestEventsOfClients(t *testing.T) {
	t.Parallel()
	var said [2][]any
	for i, r := range []*rival{startStockWith(t, systemConf), startVigilWith(t, systemConf)} {
		system, err := natsclient.Connect("nats://"+r.addr, nats.UserInfo("s", "s"))
		testenv.Must(t, err)
		defer system.Close()
		events, err := system.SubscribeSync("$SYS.ACCOUNT.A.*")
		testenv.Must(t, err)
		testenv.Must(t, system.Flush())
		nc, err := natsclient.Connect("nats://"+r.addr, nats.UserInfo("a", "a"), nats.Name("visitor"))
		testenv.Must(t, err)
		testenv.Must(t, nc.Publish("x", []byte("hello")))
		testenv.Must(t, nc.Flush())
		nc.Close()
		for len(said[i]) < 4 {
			m, err := events.NextMsg(patience)
			testenv.Must(t, err)
			var event map[string]any
			testenv.Must(t, json.Unmarshal(m.Data, &event))
			if strings.HasSuffix(m.Subject, "CONNECT") { // not the statistics of the account
				client, _ := event["client"].(map[string]any)
				said[i] = append(said[i], event, []any{m.Subject, event["type"], event["reason"], event["sent"], client["user"], client["name"], client["acc"]})
			}
		}
	}
	for i := range said[0] {
		if diff := difference("", said[0][i], said[1][i], i%2 == 1); diff != "" {
			t.Errorf("%s\nnats-server: %v\nVigil: %v", diff, said[0][i], said[1][i])
		}
	}
}

// difference describes a key of got that want does not have, or has with another type. If equal is
// set, it describes any difference.
func difference(at string, want, got any, equal bool) string {
	switch got := got.(type) {
	case map[string]any:
		want, _ := want.(map[string]any)
		for key, value := range got {
			if key == "software" || key == "vigil_version" { // they identify Vigil
				continue
			}
			if _, ok := want[key]; !ok && value != nil {
				return at + "." + key + " is not nats-server's"
			}
			if diff := difference(at+"."+key, want[key], value, equal); diff != "" {
				return diff
			}
		}
		if equal && len(want) != len(got) {
			return at + " lacks something"
		}
	case []any:
		want, _ := want.([]any)
		if equal { // except for the order, which is random in nats-server
			slices.SortFunc(want, byText)
			slices.SortFunc(got, byText)
			if !reflect.DeepEqual(got, want) {
				return at + " is another"
			}
			break
		}
		if len(want) == 0 || len(got) == 0 {
			break
		}
		return difference(at+"[0]", want[0], got[0], equal)
	case string:
		if want, ok := want.(string); !ok || equal && got != want {
			return at + " is another"
		}
	case float64:
		if want, ok := want.(float64); !ok || equal && got != want {
			return at + " is another"
		}
	}
	return ""
}

// Both brokers report the same settings for logins and TLS, and the same expiry of the certificate.
func TestVarzOfLoginsAndTLS(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue("127.0.0.1"))
	text := fmt.Sprintf("tls { cert_file: %q, key_file: %q, timeout: 100 }\n", cert, key) + systemConf
	var said [2][]any
	for i, r := range []*rival{startStockWith(t, text), startVigilWith(t, text)} {
		nc, err := natsclient.Connect("nats://"+r.addr, nats.UserInfo("s", "s"), nats.Secure(&tls.Config{RootCAs: ca.Pool()}))
		testenv.Must(t, err)
		defer nc.Close()
		m, err := nc.Request("$SYS.REQ.SERVER.PING.VARZ", nil, patience)
		testenv.Must(t, err)
		var answer struct{ Data map[string]any }
		testenv.Must(t, json.Unmarshal(m.Data, &answer))
		for _, key := range []string{"auth_required", "tls_required", "tls_verify", "tls_timeout", "tls_cert_not_after"} {
			said[i] = append(said[i], answer.Data[key])
		}
	}
	if !reflect.DeepEqual(said[0], said[1]) {
		t.Errorf("nats-server: %v\nVigil: %v", said[0], said[1])
	}
}

func byText(x, y any) int { return strings.Compare(fmt.Sprint(x), fmt.Sprint(y)) }

// Each line of /metrics is valid for Prometheus, and the values are there.
func TestMetrics(t *testing.T) {
	t.Parallel()
	b := start(t, broker.Config{MonitorPort: broker.RandomPort, Users: []broker.User{{Name: "a", Account: `A"B`, Proof: broker.Password("a")}}})
	c := dialRaw(t, b.Addr().String())
	c.expectInfo("greeting", "{}")
	c.ready(`{"verbose":false,"user":"a","pass":"a"}`)
	resp, err := http.Get("http://" + b.MonitorAddr().String() + "/metrics")
	testenv.Must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	testenv.Must(t, err)
	line := regexp.MustCompile(`^(# HELP [a-z_]+ .+\.|# TYPE [a-z_]+ (gauge|counter)|[a-z_]+(\{([a-z_]+="([^"\\\n]|\\.)*",?)+\})? [-+.e0-9]+)$`)
	for got := range strings.Lines(string(text)) {
		if !line.MatchString(strings.TrimSuffix(got, "\n")) {
			t.Errorf("%q", got)
		}
	}
	for _, want := range []string{"gnatsd_varz_connections{server_id=\"" + b.ID() + "\"} 1\n", `account="A\"B"`} {
		if !strings.Contains(string(text), want) {
			t.Errorf("%s is not in\n%s", want, text)
		}
	}
}

// The system account can close a client, and hears of logins that fail.
func TestSystemAccountActsOnClients(t *testing.T) {
	t.Parallel()
	var said [2][]any
	for i, r := range []*rival{startStockWith(t, systemConf), startVigilWith(t, systemConf)} {
		system, err := natsclient.Connect("nats://"+r.addr, nats.UserInfo("s", "s"))
		testenv.Must(t, err)
		defer system.Close()
		events, err := system.SubscribeSync("$SYS.SERVER.*.CLIENT.AUTH.ERR")
		testenv.Must(t, err)
		testenv.Must(t, system.Flush())
		if nc, err := natsclient.Connect("nats://"+r.addr, nats.UserInfo("a", "wrong"), nats.Name("visitor")); err == nil {
			nc.Close()
			t.Fatal("a wrong password was accepted")
		}
		m, err := events.NextMsg(patience)
		testenv.Must(t, err)
		var event map[string]any
		testenv.Must(t, json.Unmarshal(m.Data, &event))
		said[i] = append(said[i], event, event["reason"])

		lameDuck, closed := make(chan struct{}), make(chan struct{})
		nc, err := natsclient.Connect("nats://"+r.addr, nats.UserInfo("a", "a"), nats.NoReconnect(),
			nats.LameDuckModeHandler(func(*nats.Conn) { close(lameDuck) }), nats.ClosedHandler(func(*nats.Conn) { close(closed) }))
		testenv.Must(t, err)
		testenv.Must(t, nc.Flush())
		id, err := nc.GetClientID()
		testenv.Must(t, err)
		server := nc.ConnectedServerId()
		command := func(name string, cid uint64) {
			m, err := system.Request("$SYS.REQ.SERVER."+server+"."+name, fmt.Appendf(nil, `{"cid":%d}`, cid), patience)
			testenv.Must(t, err)
			var answer map[string]any
			testenv.Must(t, json.Unmarshal(m.Data, &answer))
			said[i] = append(said[i], answer, answer["error"])
		}
		command("LDM", id)
		<-lameDuck
		command("KICK", id)
		<-closed
		command("KICK", 1<<40)
	}
	for i := range said[0] {
		if diff := difference("", said[0][i], said[1][i], i%2 == 1); diff != "" {
			t.Errorf("%s\nnats-server: %v\nVigil: %v", diff, said[0][i], said[1][i])
		}
	}
}
