package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
)

// These tests run each command in its simplest use. The other uses are tested in integration/commands/cli.

// at returns the flags for a client of url. Its heartbeat is long, because a slow machine could look like a dead server.
func at(url string) string { return " --within 2m --server " + url }

// startBroker starts vigil broker, and returns its URL and the URL of its monitoring.
func (s shell) startBroker() (url, monitor string) {
	s.t.Helper()
	port := testenv.Port(s.t)
	url = s.start(fmt.Sprint("broker -p -1 -m ", port)).line()
	return url, fmt.Sprint("http://127.0.0.1:", port)
}

// awaitSubscription waits until a broker's monitoring lists subject. The commands do not report when they have subscribed.
func awaitSubscription(t *testing.T, monitor, subject string) {
	t.Helper()
	testenv.Eventually(t, "a subscription to "+subject, func() bool {
		response := testenv.MustGet[*http.Response](t)(http.Get(monitor + "/connz?subs=1"))
		defer response.Body.Close()
		body := testenv.MustGet[[]byte](t)(io.ReadAll(response.Body))
		return strings.Contains(string(body), subject)
	})
}

func TestSubGetsMessageOfPub(t *testing.T) {
	sh := newShell(t)
	url, monitor := sh.startBroker()
	sub := sh.start("sub orders.* --count 1" + at(url))
	awaitSubscription(t, monitor, "orders.*")
	sh.start("pub orders.new hello --timeout 2m" + at(url)).wantSuccess("")
	sub.wantSuccess("[orders.new] hello\n")
}

func TestReplyAnswersReq(t *testing.T) {
	sh := newShell(t)
	url, monitor := sh.startBroker()
	reply := sh.start("reply time.in noon --count 1" + at(url))
	awaitSubscription(t, monitor, "time.in")
	sh.start("req time.in paris --timeout 2m" + at(url)).wantSuccess("noon\n")
	reply.wantSuccess("")
}

func TestDoctorFindsSubscriber(t *testing.T) {
	sh := newShell(t)
	url, monitor := sh.startBroker()
	sh.start("sub orders.*" + at(url))
	awaitSubscription(t, monitor, "orders.*")
	sh.start("doctor orders.new --timeout 2m --monitor " + monitor).wantSuccess("there is a subscriber")
	sh.start("doctor --timeout 2m --monitor " + monitor).wantSuccess("no problem found")
}

func TestPingThroughProxy(t *testing.T) {
	sh := newShell(t)
	url, _ := sh.startBroker()
	proxy := sh.start("proxy --listen 0" + at(url)).line()
	sh.start("ping --count 1 --timeout 2m" + at(proxy)).wantSuccess("1 PINGs, 1 answered")
}

func TestCheckUsesContext(t *testing.T) {
	const limits = " --timeout 2m --connect-warn 2m --connect-critical 2m --rtt-warn 2m --rtt-critical 2m --req-warn 2m --req-critical 2m"
	sh := newShell(t)
	url, _ := sh.startBroker()
	sh.start("context add shop --server " + url).wantSuccess("")
	sh.start("check connection --context shop --within 2m" + limits).wantSuccess("OK: connected to " + url)
}

func TestTestBrokerResetsClient(t *testing.T) {
	broker := newShell(t).start("test-broker --port 0 --control 127.0.0.1:0")
	url := broker.line()
	control := broker.line()
	client := rawconn.Dial(t, url)
	client.Exchange(t, "CONNECT {}\r\nPING\r\n", "PONG")
	response := testenv.MustGet[*http.Response](t)(http.Post(control+"/v1/reset", "application/json", nil))
	defer response.Body.Close()
	if response.StatusCode >= http.StatusMultipleChoices {
		t.Fatal(response.Status)
	}
	if _, err := io.ReadAll(client); os.IsTimeout(err) {
		t.Error("the connection is still open")
	}
}

func TestMoveToHub(t *testing.T) {
	sh := newShell(t)
	startWithStreams := func(name, leafNodes string) (url string) {
		conf := fmt.Sprintf("jetstream { domain: %[1]s, store_dir: %[1]s }\nleafnodes { %s }\n", name, leafNodes)
		testenv.Must(t, os.WriteFile(filepath.Join(sh.home, name+".conf"), []byte(conf), 0o600))
		return sh.start("broker -a 127.0.0.1 -p -1 -c " + name + ".conf").line()
	}
	port := testenv.Port(t)
	hub := startWithStreams("hub", fmt.Sprintf(`listen: "127.0.0.1:%d"`, port))
	leaf := startWithStreams("leaf", fmt.Sprintf(`remotes: [{url: "nats://127.0.0.1:%d"}]`, port))
	request := func(url, subjectAndData string) process {
		return sh.start("req --timeout 2m " + subjectAndData + at(url))
	}
	request(leaf, `$JS.API.STREAM.CREATE.ORDERS {"name":"ORDERS","subjects":["orders"],"storage":"memory"}`).wantSuccess(`"created"`)
	request(leaf, "orders first").wantSuccess(`"seq":1`)

	sh.start("move ORDERS --replicas 1 --max-pause 2m --to " + hub + at(leaf)).wantSuccess("ORDERS: ")

	request(hub, "orders second").wantSuccess(`"seq":2`)
	request(hub, "$JS.API.STREAM.INFO.ORDERS {}").wantSuccess(`"messages":2`)
}

func TestManAndCompletionPrint(t *testing.T) {
	sh := newShell(t)
	sh.start("man").wantSuccess(`.TH "VIGIL"`)
	sh.start("completion bash").wantSuccess("__start_vigil")
}

func TestStreamIsAddedAndRemoved(t *testing.T) {
	sh := newShell(t)
	flags := " --timeout 2m" + at(sh.start("broker -p -1 --jetstream --store_dir data").line())
	sh.start("stream add ORDERS --subjects orders.> --max-age 7d" + flags).wantSuccess("max-age      7d\n")
	sh.start("stream info ORDERS --json" + flags).wantSuccess(`"subjects":["orders.>"]`)
	sh.start("stream rm ORDERS --force" + flags).wantSuccess("removed")
	sh.start("stream ls" + flags).wantSuccess("no streams")
}
