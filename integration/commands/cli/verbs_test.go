//go:build slow

package cli_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"vigil/broker"
	"vigil/internal/cli"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testenv/rawconn"
	"vigil/internal/testkit/pki"
)

// brokers runs a test with Vigil's broker and with nats-server.
func brokers(t *testing.T, test func(t *testing.T, url string)) {
	t.Run("vigil", func(t *testing.T) {
		t.Parallel()
		b, err := broker.Start(broker.Config{Port: broker.RandomPort})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := b.Shutdown(context.Background()); err != nil {
				t.Error(err)
			}
		})
		test(t, b.URL())
	})
	t.Run("nats-server", func(t *testing.T) {
		t.Parallel()
		test(t, natsserver.Start(t, server.Options{}).ClientURL())
	})
}

// process is the vigil program in a child process. Its environment contains only env and what it
// needs to run.
type process struct {
	cmd    *exec.Cmd
	stdout *capture
	stderr *capture
	ended  chan struct{}
	status int // set when ended is closed
}

func start(t *testing.T, env []string, stdin string, args ...string) *process {
	t.Helper()
	return startWith(t, nil, env, strings.NewReader(stdin), args...)
}

// startWith is start with process attributes and any reader as standard input.
func startWith(t *testing.T, attributes *syscall.SysProcAttr, env []string, stdin io.Reader, args ...string) *process {
	t.Helper()
	args = withLongHeartbeat(args)
	newWords := func() *capture { return &capture{written: make(chan struct{}, 1)} }
	c := &process{cmd: exec.Command(program(t), args...), stdout: newWords(), stderr: newWords(), ended: make(chan struct{})}
	c.cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(), testenv.NoDefaultStore}, env...)
	c.cmd.SysProcAttr = attributes
	c.cmd.Stdin, c.cmd.Stdout, c.cmd.Stderr = stdin, c.stdout, c.stderr
	if err := c.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	// Ends with the process; the cleanup waits for it.
	go func() {
		defer close(c.ended)
		err := c.cmd.Wait()
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			c.status = exit.ExitCode()
		}
	}()
	t.Cleanup(func() {
		_ = c.cmd.Process.Kill() // fails only if the process has ended
		<-c.ended
		if t.Failed() {
			t.Logf("vigil %s: status %d\nstdout:\n%s\nstderr:\n%s", strings.Join(args, " "), c.status, c.stdout, c.stderr)
		}
	})
	return c
}

// withLongHeartbeat adds a long heartbeat to a client command that names a server and no heartbeat. On a slow machine,
// the broker could look dead.
func withLongHeartbeat(args []string) []string {
	clients := []string{"sub", "pub", "req", "reply", "ping", "check", "doctor"}
	if !slices.Contains(args, "-s") || slices.Contains(args, "--within") || !slices.Contains(clients, args[0]) {
		return args
	}
	return append(slices.Clip(args), "--within", "relaxed")
}

// wantStatus waits until the process exits and checks its status.
func (c *process) wantStatus(t *testing.T, want int) {
	t.Helper()
	timeout := time.NewTimer(patience)
	defer timeout.Stop()
	select {
	case <-c.ended:
	case <-timeout.C:
		t.Fatalf("%v does not end", c.cmd.Args)
	}
	if c.status != want {
		t.Errorf("%v: status %d, want %d", c.cmd.Args, c.status, want)
	}
}

// run runs the program until it exits, and returns its output.
func run(t *testing.T, want int, args ...string) (stdout, stderr string) {
	t.Helper()
	c := start(t, nil, "", args...)
	c.wantStatus(t, want)
	return c.stdout.String(), c.stderr.String()
}

// publishUntilReceived publishes to subject until sub has printed want. The program does not report
// when its subscription is in effect.
func publishUntilReceived(t *testing.T, url, subject string, sub *process, want string) {
	t.Helper()
	warm := start(t, nil, "", "pub", "-s", url, subject, "warm", "--every", "5ms", "--count", "0")
	sub.stdout.awaitText(t, want)
	_ = warm.cmd.Process.Kill()
	<-warm.ended
}

// requestUntilAnswered sends requests until one is answered.
func requestUntilAnswered(t *testing.T, url, subject string) {
	t.Helper()
	for deadline := time.Now().Add(patience); ; {
		c := start(t, nil, "", "req", "-s", url, subject, "warm")
		<-c.ended
		switch {
		case c.status == 0:
			return
		case c.status != 4 || time.Now().After(deadline):
			t.Fatalf("status %d: %s", c.status, c.stderr)
		}
	}
}

// answerThrice answers each request with three replies in one write, so that none is late on a busy
// machine.
func answerThrice(t *testing.T, url, subject string) {
	t.Helper()
	c := rawconn.Dial(t, url)
	c.Exchange(t, "CONNECT {\"verbose\":false}\r\nSUB "+subject+" 1\r\nPING\r\n", "PONG\r\n")
	_ = c.SetDeadline(time.Time{})
	ended := make(chan struct{})
	// Ends when the connection is closed; the cleanup waits for it.
	go func() {
		defer close(ended)
		for in := bufio.NewScanner(c); in.Scan(); {
			var to string
			if n, _ := fmt.Sscanf(in.Text(), "MSG "+subject+" 1 %s", &to); n == 1 {
				fmt.Fprintf(c, "PUB %[1]s 1\r\n1\r\nPUB %[1]s 1\r\n2\r\nPUB %[1]s 1\r\n3\r\n", to) // after an error, the test misses the replies
			} else if in.Text() == "PING" {
				fmt.Fprint(c, "PONG\r\n")
			}
		}
	}()
	t.Cleanup(func() { c.Close(); <-ended })
}

func TestSub(t *testing.T) {
	testenv.NeedPrograms(t, "cat")
	t.Parallel()
	brokers(t, func(t *testing.T, url string) {
		text := start(t, nil, "", "sub", "-s", url, "a.*", "b.>", "warm")
		raw := start(t, nil, "", "sub", "-s", url, "b.>", "warm", "--raw")
		asJSON := start(t, nil, "", "sub", "-s", url, ">", "--json")
		publishUntilReceived(t, url, "warm", text, "[warm] warm\n")
		publishUntilReceived(t, url, "warm", raw, "warm\n")
		publishUntilReceived(t, url, "warm", asJSON, `"subject":"warm"`)
		run(t, 0, "pub", "-s", url, "a.b", "first")
		run(t, 0, "pub", "-s", url, "b.c", "second", "-H", "K: v", "--header", "K: w", "--reply", "back")
		text.stdout.awaitText(t, "[a.b] first\n")
		text.stdout.awaitText(t, "[b.c] second\n")
		raw.stdout.awaitText(t, "\nsecond\n")
		asJSON.stdout.awaitText(t, `"subject":"b.c","reply":"back","header":{"K":["v","w"]},"data":"second"}`+"\n")
		for line := range strings.Lines(asJSON.stdout.String() + asJSON.stderr.String()) {
			if !json.Valid([]byte(line)) {
				t.Errorf("no JSON: %q", line)
			}
		}
		asJSON.stderr.awaitText(t, `"event":"connected","server":"`+url+`"`)
		if runtime.GOOS != "windows" { // the command's standard error is JSON, too
			translated := start(t, nil, "", "sub", "-s", url, "told", "--json", "--translate", "echo said >&2; cat", "--count", "1")
			publishUntilReceived(t, url, "told", translated, `"data":"warm"`)
			translated.stderr.awaitText(t, `"text":"--translate: said"}`+"\n")
		}
		if err := text.cmd.Process.Signal(os.Interrupt); err == nil && runtime.GOOS != "windows" {
			text.wantStatus(t, 130)
		}

		few := start(t, nil, "", "sub", "-s", url, "none", "--count", "1", "--wait", "50ms")
		few.wantStatus(t, 3)
		if want := "vigil: got 0 of 1 messages, then no other within 50ms (--wait)\n"; !strings.HasSuffix(few.stderr.String(), want) {
			t.Errorf("%s", few.stderr)
		}
		run(t, 0, "sub", "-s", url, "none", "--wait", "50ms")
	})
}

func TestReqAndReply(t *testing.T) {
	testenv.NeedPrograms(t, "tr")
	t.Parallel()
	brokers(t, func(t *testing.T, url string) {
		start(t, nil, "", "reply", "-s", url, "const", "no {n} of {{Count}}", "-H", "From: me")
		requestUntilAnswered(t, url, "const")
		stdout, stderr := run(t, 0, "req", "-s", url, "const", "x", "--count", "2")
		if !regexp.MustCompile(`^no (\d+) of \d+\nno \d+ of \d+\n$`).MatchString(stdout) {
			t.Errorf("%q", stdout)
		}
		if !strings.Contains(stderr, "From: me\n") || !strings.Contains(stderr, "reply in ") {
			t.Errorf("%q", stderr)
		}

		echo := start(t, nil, "", "reply", "-s", url, "echo.>", "--echo", "--queue", "", "--count", "4", "--sleep", "1ms")
		requestUntilAnswered(t, url, "echo.warm")
		if stdout, stderr := run(t, 0, "req", "-s", url, "echo.a", "x{{Count}}", "--raw"); stdout != "x1\n" || strings.Contains(stderr, "reply in") {
			t.Errorf("%q, %q", stdout, stderr)
		}
		c := start(t, nil, "one\ntwo\n", "req", "-s", url, "echo.b", "-", "--json")
		c.wantStatus(t, 0)
		lines := strings.Split(c.stdout.String(), "\n")
		for i, want := range []string{"one", "two"} {
			var r record
			if err := json.Unmarshal([]byte(lines[i]), &r); err != nil || r.Type != "reply" || r.Data == nil || *r.Data != want || r.RTT == nil || *r.RTT <= 0 {
				t.Errorf("%s: %v", lines[i], err)
			}
		}
		echo.wantStatus(t, 0)

		if runtime.GOOS != "windows" {
			start(t, nil, "", "reply", "-s", url, "run.*", "--command", `tr a-z A-Z; echo " $NATS_REQUEST_SUBJECT"`)
			requestUntilAnswered(t, url, "run.warm")
			if stdout, _ := run(t, 0, "req", "-s", url, "run.it", "loud", "--raw"); stdout != "LOUD run.it\n\n" {
				t.Errorf("%q", stdout)
			}
		}

		for _, name := range []string{"1", "2", "3"} {
			start(t, nil, "", "reply", "-s", url, "many", name, "--queue", "")
		}
		for deadline := time.Now().Add(patience); ; { // until all three responders answer
			c := start(t, nil, "", "req", "-s", url, "many", "x", "--replies", "3", "--reply-timeout", "100ms", "--raw")
			<-c.ended
			if c.status == 0 {
				if got := strings.Fields(c.stdout.String()); len(got) != 3 || len(slices.Compact(slices.Sorted(slices.Values(got)))) != 3 {
					t.Errorf("%q", got)
				}
				break
			}
			if c.status != 3 && c.status != 4 || time.Now().After(deadline) {
				t.Fatalf("status %d: %s", c.status, c.stderr)
			}
		}
		answerThrice(t, url, "three")
		if stdout, _ := run(t, 0, "req", "-s", url, "three", "x", "--replies", "0", "--reply-timeout", "200ms", "--raw"); len(strings.Fields(stdout)) != 3 {
			t.Errorf("%q", stdout)
		}
		if stdout, stderr := run(t, 3, "req", "-s", url, "three", "x", "--replies", "4", "--reply-timeout", "200ms", "--raw"); len(strings.Fields(stdout)) != 3 ||
			!strings.HasSuffix(stderr, "vigil: got 3 of 4 replies on three, then no other within 200ms (--reply-timeout)\n") {
			t.Errorf("%q, %q", stdout, stderr)
		}
		if stdout, stderr := run(t, 3, "req", "-s", url, "three", "x", "--wait-for-empty", "--reply-timeout", "200ms", "--raw"); len(strings.Fields(stdout)) != 3 ||
			!strings.HasSuffix(stderr, "vigil: got 3 replies on three, none of them empty, then no other within 200ms (--reply-timeout)\n") {
			t.Errorf("%q, %q", stdout, stderr)
		}
		start(t, nil, "", "reply", "-s", url, "empty", "")
		requestUntilAnswered(t, url, "empty")
		if stdout, _ := run(t, 0, "req", "-s", url, "empty", "x", "--wait-for-empty", "--raw"); stdout != "\n" {
			t.Errorf("%q", stdout)
		}

		if stdout, stderr := run(t, 4, "req", "-s", url, "nobody", "x"); stdout != "" || !strings.Contains(stderr, "vigil: no responders: nobody has no subscribers; ") {
			t.Errorf("%q, %q", stdout, stderr)
		}
		deaf := start(t, nil, "", "sub", "-s", url, "deaf")
		publishUntilReceived(t, url, "deaf", deaf, "[deaf] warm\n")
		if stdout, stderr := run(t, 3, "req", "-s", url, "deaf", "x", "--timeout", "50ms"); stdout != "" || !strings.HasSuffix(stderr, "vigil: no reply on deaf within 50ms (--timeout)\n") {
			t.Errorf("%q, %q", stdout, stderr)
		}
	})
}

func TestPing(t *testing.T) {
	t.Parallel()
	brokers(t, func(t *testing.T, url string) {
		stdout, _ := run(t, 0, "ping", "-s", url, "--count", "3", "--interval", "1ms")
		want := `^seq=1 rtt=[\d.]+ ms .*connected\nseq=2 .*\nseq=3 .*\n\n` + url + `: 3 PINGs, 3 answered, 0\.0 % lost\nrtt min/avg/p50/p99/max = [\d./]+ ms\n`
		if runtime.GOOS == "linux" {
			want += `kernel's rtt [\d.]+ ms, \d+ of \d+ segments retransmitted\n`
		}
		if !regexp.MustCompile(want + "$").MatchString(stdout) {
			t.Errorf("%s\nwant %s", stdout, want)
		}
		stdout, _ = run(t, 0, "ping", "-s", url, "-c", "2", "-i", "0s", "--json")
		var got []string
		for line := range strings.Lines(stdout) {
			var r record
			if err := json.Unmarshal([]byte(line), &r); err != nil || r.State != "connected" || r.Server != url {
				t.Errorf("%s: %v", line, err)
			}
			got = append(got, r.Type)
		}
		if strings.Join(got, " ") != "ping ping summary" {
			t.Errorf("%v", got)
		}
		if runtime.GOOS != "windows" {
			c := start(t, nil, "", "ping", "-s", url, "-i", "1ms")
			c.stdout.awaitText(t, "seq=3 ")
			if err := c.cmd.Process.Signal(os.Interrupt); err != nil {
				t.Fatal(err)
			}
			c.wantStatus(t, 130)
			if !strings.Contains(c.stdout.String(), " 0.0 % lost") {
				t.Errorf("no summary")
			}
		}
	})
}

// vigil ping reports a lost connection and goes on.
func TestPingThroughALoss(t *testing.T) {
	t.Parallel()
	port := strconv.Itoa(testenv.Port(t))
	b := runBroker(t, "-p", port)
	c := start(t, nil, "", "ping", "-s", b.url, "-i", "10ms", "--timeout", "100ms")
	c.stdout.awaitText(t, "seq=2 ")
	if err := b.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	c.stdout.awaitText(t, "no answer: timeout reconnecting\n")
	c.stderr.awaitText(t, "lost: "+b.url)
	again := runBroker(t, "-p", port)
	if again.url != b.url {
		t.Fatalf("the broker is back at %s", again.url)
	}
	c.stderr.awaitText(t, "resumed: "+b.url)
	before := len(c.stdout.String())
	for deadline := time.Now().Add(patience); !strings.Contains(c.stdout.String()[before:], " connected\n"); {
		if time.Now().After(deadline) {
			t.Fatal("no PING was answered after the connection was lost")
		}
		<-c.stdout.written
	}
}

// startSilentBroker starts a server that answers only the two PINGs with which a client connects.
func startSilentBroker(t *testing.T) (url string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		var conns []net.Conn
		for {
			nc, err := l.Accept()
			if err != nil {
				break
			}
			conns = append(conns, nc)
			fmt.Fprint(nc, "INFO {\"headers\":true,\"max_payload\":1048576}\r\n")
			in := bufio.NewScanner(nc)
			for answered := 0; answered < 2 && in.Scan(); {
				if in.Text() == "PING" {
					answered++
					fmt.Fprint(nc, "PONG\r\n")
				}
			}
		}
		for _, nc := range conns {
			nc.Close()
		}
	}()
	t.Cleanup(func() { l.Close(); <-done })
	return "nats://" + l.Addr().String()
}

func TestNotInTime(t *testing.T) {
	t.Parallel()
	t.Run("ping", func(t *testing.T) {
		t.Parallel()
		if stdout, stderr := run(t, 3, "ping", "-s", startSilentBroker(t), "-c", "1", "--timeout", "100ms"); !strings.Contains(stdout, "seq=1 no answer: timeout") ||
			!strings.Contains(stdout, "1 PINGs, 0 answered, 100.0 % lost") || !strings.HasSuffix(stderr, "vigil: none of 1 PINGs was answered\n") {
			t.Errorf("%q, %q", stdout, stderr)
		}
	})
	t.Run("pub", func(t *testing.T) {
		t.Parallel()
		if _, stderr := run(t, 3, "pub", "-s", startSilentBroker(t), "a", "b", "--timeout", "100ms"); !strings.Contains(stderr, "vigil: wait for the broker to confirm: ") {
			t.Errorf("%q", stderr)
		}
	})
	t.Run("check", func(t *testing.T) {
		t.Parallel()
		url := startSilentBroker(t)
		// The timeout includes the time for connecting, so it cannot be short.
		if stdout, _ := run(t, 2, "check", "connection", "-s", url, "--timeout", "3.5s"); !strings.HasPrefix(stdout, "CRITICAL: connected to "+url) || !strings.Contains(stdout, "PING: ") {
			t.Errorf("%q", stdout)
		}
	})
}

func TestCheckConnection(t *testing.T) {
	t.Parallel()
	brokers(t, func(t *testing.T, url string) {
		generous := []string{"check", "connection", "-s", url, "--connect-critical", "1m", "--connect-warn", "1m",
			"--rtt-critical", "1m", "--rtt-warn", "1m", "--req-critical", "1m", "--req-warn", "1m"}
		stdout, stderr := run(t, 0, generous...)
		if !regexp.MustCompile(`^OK: connected to \S+ in [\d.]+ ms; PING answered in [\d.]+ ms; message received in [\d.]+ ms \| `+
			`connect_time=[\d.]+s;60\.0000;60\.0000 rtt=\S+ (kernel_rtt=[\d.]+s;; )?request_time=\S+\n$`).MatchString(stdout) || stderr != "" {
			t.Errorf("%q, %q", stdout, stderr)
		}
		if stdout, _ := run(t, 1, append(generous, "--rtt-warn", "1ns")...); !strings.HasPrefix(stdout, "WARNING: ") {
			t.Errorf("%q", stdout)
		}
		if stdout, _ := run(t, 2, append(generous, "--req-critical", "1ns")...); !strings.HasPrefix(stdout, "CRITICAL: ") {
			t.Errorf("%q", stdout)
		}
		dir := t.TempDir()
		path := filepath.Join(dir, "nats.prom")
		for range 2 { // the second result replaces the first
			run(t, 0, append(generous, "--format", "prometheus", "--req-critical", "1ns", "--outfile", path)...)
		}
		if text := read(t, path); !strings.HasSuffix(text, "nats_server_check_connections_status_code{item=\"Connection\",status=\"CRITICAL\"} 2\n") {
			t.Errorf("%s", text)
		}
		if files, _ := os.ReadDir(dir); len(files) != 1 {
			t.Errorf("left behind: %v", files)
		}
	})
	refusing := testenv.RefusingURL(t)
	if stdout, _ := run(t, 2, "check", "connection", "-s", refusing); stdout != "CRITICAL: connect "+refusing+": connection refused; is a broker listening there?\n" {
		t.Errorf("%q", stdout)
	}
	for _, args := range [][]string{{"--nope"}, {"x"}, {"--format", "xml"}, {"--timeout", "0"}, {"-s", "http://x"}, {"--context", "gone"}, {"--tlsca", "/gone"}, {"--outfile", "/gone/x", "--format", "json"}} {
		run(t, 3, append([]string{"check", "connection", "-s", refusing}, args...)...)
	}
	run(t, 3, "check", "nope")
}

// Every command can log in and use TLS, with settings from flags, the environment and a context.
func TestSecureVerbs(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	key, _ := nkeys.CreateUser()
	public, _ := key.PublicKey()
	seed, _ := key.Seed()
	serverTLS := ca.Server("127.0.0.1")
	serverTLS.ClientAuth, serverTLS.ClientCAs = tls.RequireAndVerifyClientCert, ca.Pool()
	s := natsserver.Start(t, server.Options{TLS: true, TLSConfig: serverTLS, Nkeys: []*server.NkeyUser{{Nkey: public}},
		Users: []*server.User{{Username: "joe", Password: "s3cret"}}})
	url := "tls://" + s.Addr().String()
	cert, certKey := ca.Write(ca.Issue("client"))
	nkey := filepath.Join(t.TempDir(), "joe.nk")
	if err := os.WriteFile(nkey, seed, 0o600); err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	dir := filepath.Join(home, "nats", "context")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	text, _ := json.Marshal(map[string]string{"url": url, "nkey": nkey, "cert": cert, "key": certKey, "ca": ca.WriteCA()})
	for path, text := range map[string]string{filepath.Join(dir, "here.json"): string(text), filepath.Join(home, "nats", "context.txt"): "here"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	selected := []string{"XDG_CONFIG_HOME=" + home}
	environment := []string{"NATS_URL=" + url, "NATS_USER=joe", "NATS_PASSWORD=s3cret", "NATS_CERT=" + cert, "NATS_KEY=" + certKey, "NATS_CA=" + ca.WriteCA()}
	flags := []string{"-s", url, "--user", "joe", "--password", "s3cret", "--tlscert", cert, "--tlskey", certKey, "--tlsca", ca.WriteCA()}
	for _, tc := range []struct {
		why    string
		env    []string
		args   []string
		status int
		want   string // on standard error
	}{
		{why: "flags", args: append([]string{"pub", "a", "x"}, flags...)},
		{why: "flags, nkey", args: append([]string{"pub", "a", "x", "--nkey", nkey}, append(flags[:2:2], flags[6:]...)...)},
		{why: "environment", env: environment, args: []string{"pub", "a", "x"}},
		{why: "the selected context", env: selected, args: []string{"pub", "a", "x"}},
		{why: "a named context", env: append([]string{"NATS_CONTEXT=gone"}, selected...), args: []string{"pub", "a", "x", "--context", "here"}},
		{why: "sub", env: selected, args: []string{"sub", "a", "--wait", "1ms"}},
		{why: "req", env: selected, args: []string{"req", "nobody", "x"}, status: 4, want: "nobody has no subscribers"},
		{why: "ping", env: selected, args: []string{"ping", "-c", "1"}},
		{why: "check", env: selected, args: []string{"check", "connection", "--connect-critical", "1m", "--connect-warn", "1m", "--rtt-critical", "1m", "--rtt-warn", "1m", "--req-critical", "1m", "--req-warn", "1m"}},
		{why: "wrong password", args: append(append([]string{"pub", "a", "x"}, flags...), "--password", "s3cret-not"), status: 1, want: `'Authorization Violation'; check the password of user "joe"`},
		{why: "no CA", args: append([]string{"pub", "a", "x"}, flags[:10]...), status: 1, want: "is the CA that signed"},
		{why: "no certificate", args: append([]string{"pub", "a", "x"}, append(flags[:6:6], flags[10:]...)...), status: 1, want: "client certificate"},
		{why: "a certificate without its key", args: append([]string{"pub", "a", "x"}, flags[:8]...), status: 2, want: "both --tlscert and --tlskey"},
		{why: "bad CA file", args: []string{"pub", "a", "x", "-s", url, "--tlsca", nkey}, status: 1, want: "no certificate in PEM"},
		{why: "a context that does not exist", env: selected, args: []string{"sub", "a", "--context", "gone"}, status: 2, want: `context "gone" does not exist in`},
		{why: "no such seed file", env: selected, args: []string{"sub", "a", "--nkey", "/gone"}, status: 1, want: "cannot use the seed file /gone"},
		{why: "the seed in place of its file", args: append([]string{"pub", "a", "x", "--nkey", string(seed)}, append(flags[:2:2], flags[6:]...)...), status: 1, want: "want the path of a file"},
		{why: "the seed by a variable", env: []string{"S=" + string(seed)}, args: append([]string{"pub", "a", "x", "--nkey", "env://S"}, append(flags[:2:2], flags[6:]...)...)},
		{why: "a password in a bad URL", args: []string{"sub", "a", "-s", "nats://joe:s3cret/@x"}, status: 2, want: "server URL"},
	} {
		t.Run(tc.why, func(t *testing.T) {
			t.Parallel()
			c := start(t, tc.env, "", append(slices.Clip(tc.args), "--within", "relaxed")...)
			c.wantStatus(t, tc.status)
			if !strings.Contains(c.stderr.String(), tc.want) {
				t.Errorf("%s\nwant %s", c.stderr, tc.want)
			}
			if printed := c.stdout.String() + c.stderr.String(); strings.Contains(printed, "s3cret") || strings.Contains(printed, string(seed)) {
				t.Errorf("a secret is shown: %s", printed)
			}
		})
	}
}

// For an invalid command line, the exit status is 2, and the program prints one line that names the
// remedy.
func TestWrongCommandLines(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"sub a --raw --json":                  "--raw",
		"sub a --raw --subjects-only":         "--raw and --subjects-only: want only one",
		"sub a --name x":                      "unknown flag: --name; did you mean --connection-name?",
		"sub a --wait -1s":                    "--wait",
		"sub a --wait abc":                    `--wait "abc": want a time such as 500ms, 5s or 1m30s`,
		"sub a --count abc":                   `--count "abc": want a whole number such as 10`,
		"sub a --count abc -j":                `{"type":"error",`,
		"sub a b.>.c":                         ">",
		"pub a x -H nocolon":                  "--header",
		"pub a x --reply b.*":                 "--reply",
		"pub a x --timeout -1s":               "--timeout",
		"pub a - --count 2":                   "--count",
		"pub a --send-on never":               "want eof or newline",
		"pub a x --send-on eof":               "--send-on is for standard input",
		"req a x --timeout 0":                 "--timeout",
		"req a x --raw --json":                "--raw",
		"req a.* x":                           "wildcard",
		"reply a":                             "want exactly one of DATA, --echo and --command",
		"reply a x --echo":                    "want exactly one of DATA, --echo and --command",
		"reply a x --count -1":                "--count",
		"ping --timeout 0":                    "--timeout",
		"ping x":                              "want 'vigil ping', got 1 argument",
		"pub a hello world":                   "want 'vigil pub SUBJECT [DATA|-]', got 3 arguments; put quotes around an argument that contains spaces",
		"ping --context ../x":                 "want a name, or the path of a file",
		"man x":                               "want 'vigil man'",
		"sub a --within 0":                    `--within "0": want at least 20ms, such as 2s`,
		"sub a -s nats://a,http://b --user u": "http",
		"sub a -s nats://a:1:2":               "a:1:2",
		"sub a -s a:4222;b:4222":              `server URL "a:4222;b:4222": separate several URLs by commas: a:4222,b:4222`,
		"pub a x --server ":                   "is a variable not set?",
		"pub a x --context ":                  "is a variable not set?",
		"pub a x --every -1s":                 "--every",
		"pub a x --sleep -1s":                 "--every",
		"reply a x --queue q\u00a0\tq":        "",
	} {
		t.Run(args, func(t *testing.T) {
			t.Parallel()
			_, stderr := run(t, 2, strings.Split(args, " ")...)
			if !strings.HasPrefix(stderr, "vigil: ") && !strings.Contains(args, "--json") && !strings.HasSuffix(args, "-j") || strings.Count(stderr, "\n") != 1 || !strings.Contains(stderr, want) {
				t.Errorf("%q, want one line with %q", stderr, want)
			}
		})
	}
}

// The error for an unknown host names the remedy. An invalid name is detected without a DNS query.
func TestUnknownHost(t *testing.T) {
	t.Parallel()
	c := start(t, []string{"GODEBUG=netdns=go"}, "", "sub", "a", "-s", "nats://no..host", "--json")
	c.wantStatus(t, 1)
	var failure cli.Failure
	if err := json.Unmarshal([]byte(c.stderr.String()), &failure); err != nil || failure.Status != 1 ||
		failure.Error != `connect nats://no..host:4222: there is no host "no..host"; check the name, or give the address, such as nats://10.0.0.7:4222` {
		t.Errorf("%s: %v", c.stderr, err)
	}
}

// The manual page and the completions contain every command, and no secret from the environment.
func TestManAndCompletion(t *testing.T) {
	t.Parallel()
	env := []string{"NATS_PASSWORD=s3cret", "NATS_URL=nats://u:s3cret@x", "NATS_TOKEN=s3cret"}
	for _, args := range []string{"man", "--help", "sub --help", "completion bash", "__complete ", "check connection --help"} {
		c := start(t, env, "", strings.Split(args, " ")...)
		c.wantStatus(t, 0)
		if strings.Contains(c.stdout.String()+c.stderr.String(), "s3cret") {
			t.Errorf("%s shows a secret", args)
		}
		if args == "man" || args == "--help" || args == "__complete " {
			for _, verb := range []string{"broker", "sub", "pub", "req", "reply", "ping", "check"} {
				if !strings.Contains(c.stdout.String(), verb) {
					t.Errorf("%s: no %s", args, verb)
				}
			}
		}
	}
	home := t.TempDir()
	dir := filepath.Join(home, "nats", "context")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "prod.json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c := start(t, []string{"XDG_CONFIG_HOME=" + home}, "", "__complete", "sub", "--context", "")
	c.wantStatus(t, 0)
	if !strings.HasPrefix(c.stdout.String(), "prod\n") {
		t.Errorf("contexts are completed to %q", c.stdout)
	}
}

// The line about published messages comes after the line about the connection.
func TestPublishedCount(t *testing.T) {
	t.Parallel()
	url := natsserver.Start(t, server.Options{}).ClientURL()
	for args, want := range map[string]string{"a x": "published 1 byte to a\n", "a xy": "published 2 bytes to a\n", "a x --count 3": "published 3 messages, 3 bytes, to a\n"} {
		_, stderr := run(t, 0, append([]string{"pub", "-s", url}, strings.Split(args, " ")...)...)
		if first, second, _ := strings.Cut(stderr, "\n"); !strings.HasSuffix(first, "connected: "+url) || !strings.HasSuffix(second, want) {
			t.Errorf("%s: %s", args, stderr)
		}
	}
}
