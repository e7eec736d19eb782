//go:build slow

package cli_test

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// runTestBroker runs the program and returns the URLs of the broker and the control. The test fails if the program
// logs anything except refused logins.
func runTestBroker(t *testing.T, args ...string) (broker, control string) {
	t.Helper()
	cmd := exec.Command(program(t), append([]string{"test-broker", "--control", "127.0.0.1:0"}, args...)...)
	var complaint strings.Builder
	cmd.Stderr = &complaint
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cmd.Process.Signal(stopSignals[0]); err != nil {
			t.Error(err)
		}
		err := cmd.Wait()
		hasOtherLines := strings.Count(complaint.String(), "\n") != strings.Count(complaint.String(), `msg="login refused"`)
		if err != nil || hasOtherLines {
			t.Errorf("exited with %v, printed %q", err, complaint.String())
		}
	})
	lines := bufio.NewScanner(out)
	for _, url := range []*string{&broker, &control} {
		if !lines.Scan() {
			t.Fatalf("no URL: %v, %s", lines.Err(), complaint.String())
		}
		*url = lines.Text()
	}
	return broker, control
}

// ask sends an HTTP request and returns the answer.
func ask(t *testing.T, method, url, body string) (status int, text string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	read, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(read)
}

// otherCommands has the operations that docs/testing.md leaves to the OpenAPI file.
const otherCommands = `
curl -d '{"subject": "orders.>", "count": 1}' $CONTROL/v1/await/subscribers
curl $CONTROL/v1/broker
curl -d '{"subject": "orders.1", "data": "hello"}' $CONTROL/v1/publish
curl -d '{"quiet": "50ms"}' $CONTROL/v1/await/idle
curl -d '{"subject": "orders.>", "ids": [1]}' $CONTROL/v1/assert/delivered
curl "$CONTROL/v1/missed?subject=orders.%3E"
curl -d '' $CONTROL/v1/freeze
curl -d '' $CONTROL/v1/thaw
curl -d '{"client": "orders", "direction": "from_broker"}' $CONTROL/v1/black-hole
curl -d '{"client": "orders"}' $CONTROL/v1/heal
curl -d '{"delay": "20ms"}' $CONTROL/v1/latency
curl -d '{"bytes_per_second": 10000}' $CONTROL/v1/bandwidth
curl -d '{"client": "orders", "bytes_per_second": 1000}' $CONTROL/v1/slow-reader
curl -d '{"client": "orders"}' $CONTROL/v1/heal
curl -d '' $CONTROL/v1/refuse-connects
curl -d '' $CONTROL/v1/heal
curl -d '' $CONTROL/v1/accept-and-say-nothing
curl -d '' $CONTROL/v1/heal
curl -d '{"client": "orders", "bytes": 25}' $CONTROL/v1/cut-at
curl -d '{"within": "10s"}' $CONTROL/v1/await/connect
curl -d '' $CONTROL/v1/reset
curl -d '' $CONTROL/v1/kill
curl -d '' $CONTROL/v1/restart
curl -d '' $CONTROL/v1/lame-duck
curl -d '' $CONTROL/v1/restart
curl $CONTROL/v1/timeline
curl "$CONTROL/v1/transcript?client=orders"
`

// docs/testing.md and the help show the same script. It passes only if the program handles the last message.
func TestScriptOfThePage(t *testing.T) {
	t.Parallel()
	testenv.NeedPrograms(t, "sh", "curl")
	_, script, _ := strings.Cut(read(t, "../../../docs/testing.md"), "```sh")
	script, _, _ = strings.Cut(script, "\n```")
	help := testenv.MustGet[[]byte](t)(exec.Command(program(t), "test-broker", "--help").Output())
	if !strings.Contains(string(help), strings.ReplaceAll(script, "\n", "\n  ")) {
		t.Errorf("the help lacks the page's script:\n%s", help)
	}
	if out, err := runScript(t, script, true); err != nil {
		t.Errorf("a working program: %v\n%s", err, out)
	}
	impatient := strings.Replace(script, "seq 20", "seq 1", 1)
	if out, err := runScript(t, impatient, false); err == nil || !strings.Contains(out, "receives nothing") {
		t.Errorf("a program that handles no message: %v\n%s", err, out)
	}
}

// runScript runs the page's script with a new test broker, and vigil sub as the program.
func runScript(t *testing.T, script string, writesOrders bool) (string, error) {
	broker, control := runTestBroker(t)
	dir := t.TempDir()
	orders := testenv.MustGet[*os.File](t)(os.Create(filepath.Join(dir, "orders.log")))
	defer orders.Close()
	sub := exec.Command(program(t), "sub", "orders.>", "--server", broker)
	if writesOrders {
		sub.Stdout = orders
	}
	testenv.Must(t, sub.Start())
	defer func() { _, _ = sub.Process.Kill(), sub.Wait() }()
	shell := exec.Command("sh", "-c", strings.ReplaceAll(script, "127.0.0.1:8333", control))
	shell.Dir = dir
	out, err := shell.CombinedOutput()
	return string(out), err
}

// The curl commands in otherCommands work, one after the other.
func TestOtherCommandsOfTheControl(t *testing.T) {
	t.Parallel()
	broker, control := runTestBroker(t)
	nc, err := natsclient.Connect(broker, nats.Name("orders"), nats.PingInterval(500*time.Millisecond), nats.MaxPingsOutstanding(6),
		nats.ReconnectWait(10*time.Millisecond), nats.ReconnectJitter(0, 0), nats.MaxReconnects(-1), nats.RetryOnFailedConnect(true), nats.Timeout(500*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if _, err := nc.SubscribeSync("orders.>"); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(otherCommands) {
		command, ok := strings.CutPrefix(strings.TrimSpace(line), "curl ")
		if !ok {
			continue
		}
		method, body := http.MethodGet, ""
		if rest, ok := strings.CutPrefix(command, "-d '"); ok {
			method = http.MethodPost
			body, command, _ = strings.Cut(rest, "' ")
		}
		url := strings.ReplaceAll(strings.Trim(command, `"`), "$CONTROL", control)
		for runControlCommand(t, control, method, url, body) {
		}
	}
}

// runControlCommand runs a command and reports whether it must run again, because the test's client
// has not reconnected yet.
func runControlCommand(t *testing.T, control, method, url, body string) (again bool) {
	t.Helper()
	status, text := ask(t, method, url, body)
	switch {
	case status == http.StatusOK:
		return false
	case strings.Contains(text, "no such client"):
		if status, text := ask(t, http.MethodPost, control+"/v1/await/connect", `{"client": "orders", "within": "20s"}`); status != http.StatusOK {
			t.Fatalf("the client has not reconnected: %s", text)
		}
		return true
	}
	t.Fatalf("%s %s %s: %d %s", method, url, body, status, text)
	return false
}

func TestTestBrokerWithLoginAndTLS(t *testing.T) {
	t.Parallel()
	broker, control := runTestBroker(t, "--tls", "--user", "ann", "--pass", "secret", "--max_payload", "2K")
	_, ca := ask(t, http.MethodGet, control+"/v1/ca", "")
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(ca)) {
		t.Fatalf("the authority is %q", ca)
	}
	secure := nats.Secure(&tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12})
	nc, err := natsclient.Connect(broker, secure, nats.UserInfo("ann", "secret"))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if nc.MaxPayload() != 2000 {
		t.Errorf("the payload is limited to %d bytes, want 2000", nc.MaxPayload())
	}
	if nc, err := natsclient.Connect(broker, secure, nats.UserInfo("ann", "wrong")); err == nil {
		nc.Close()
		t.Error("connected with a wrong password")
	}
	// The server's name stays the same after a restart.
	instance := nc.ConnectedServerName()
	if _, err := uuid.Parse(instance); err != nil {
		t.Errorf("the server's name is %q: %v", instance, err)
	}
	if status, text := ask(t, http.MethodPost, control+"/v1/restart", ""); status != http.StatusOK {
		t.Fatal(text)
	}
	again, err := natsclient.Connect(broker, secure, nats.UserInfo("ann", "secret"))
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	if again.ConnectedServerName() != instance || again.ConnectedServerId() == nc.ConnectedServerId() {
		t.Errorf("after a restart the server's name is %q, was %q", again.ConnectedServerName(), instance)
	}
}

func TestTestBrokerFails(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--control 0.0.0.0:0":     "use a loopback address, or allow it with --allow_remote_control",
		"--control example.com:0": "use a loopback address",
		"--control nowhere":       "want host:port",
		"--port 65536":            "want 1 to 65535",
		"--max_pending 5":         "--max_pending 5: want at least --max_payload",
	} {
		if out := runProgram(t, 2, append([]string{"test-broker"}, strings.Fields(args)...)...); !strings.Contains(out, want) || strings.Count(out, "\n") != 1 {
			t.Errorf("%s: printed %q", args, out)
		}
	}
}

// An empty login, for example from a variable that is not set, would let in every client.
func TestTestBrokerRefusesEmptyLogin(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"--user", "ann", "--pass", ""}, {"--auth", ""}, {"--user", "", "--pass", "x"}, {"--user", "ann"}} {
		cmd := exec.Command(program(t), append([]string{"test-broker", "--control", "127.0.0.1:0"}, args...)...)
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "is empty") {
			t.Errorf("%q: %v, printed %q", args, err, out)
		}
	}
}

func TestTestBrokerByHand(t *testing.T) {
	t.Parallel()
	cmd := exec.Command(program(t), "test-broker", "--by_hand", "--port", "0")
	keyboard := testenv.MustGet[io.WriteCloser](t)(cmd.StdinPipe())
	urls := bufio.NewReader(testenv.MustGet[io.ReadCloser](t)(cmd.StdoutPipe()))
	prompts := bufio.NewReader(testenv.MustGet[io.ReadCloser](t)(cmd.StderrPipe()))
	testenv.Must(t, cmd.Start())
	defer func() { // standard input is still open
		testenv.Must(t, cmd.Process.Signal(stopSignals[0]))
		testenv.Must(t, cmd.Wait())
	}()
	nextLine := func(from *bufio.Reader, prefix string) string {
		t.Helper()
		line, err := from.ReadString('\n')
		if !strings.HasPrefix(line, prefix) {
			t.Fatalf("printed %q, %v, want %q", line, err, prefix)
		}
		return strings.TrimSpace(line)
	}
	enter := func(wantPrompt string) {
		t.Helper()
		_, err := io.WriteString(keyboard, "\n")
		testenv.Must(t, err)
		nextLine(prompts, wantPrompt)
	}
	broker := nextLine(urls, "nats://127.0.0.1:")
	control := nextLine(urls, "http://127.0.0.1:")
	nextLine(prompts, "The broker runs.")
	nc, err := natsclient.Connect(broker, nats.ReconnectWait(10*time.Millisecond), nats.MaxReconnects(-1))
	testenv.Must(t, err)
	defer nc.Close()

	enter("The broker has crashed")
	if _, timeline := ask(t, http.MethodGet, control+"/v1/timeline", ""); !strings.Contains(timeline, "has not noticed") {
		t.Errorf("the client has lost its connection:\n%s", timeline)
	}
	enter("The broker runs.")
	if status, text := ask(t, http.MethodPost, control+"/v1/await/reconnect", `{"within": "60s"}`); status != http.StatusOK {
		t.Error(text)
	}
}

func TestTestBrokerNamesAPortInUse(t *testing.T) {
	t.Parallel()
	broker, _ := runTestBroker(t)
	port := strings.TrimPrefix(broker, "nats://127.0.0.1:")
	out := runProgram(t, 1, "test-broker", "--by_hand", "--port", port)
	if !strings.Contains(out, "127.0.0.1:"+port) || !strings.Contains(out, "choose another port with --port") {
		t.Errorf("printed %q", out)
	}
}
