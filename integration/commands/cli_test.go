//go:build slow

package commands_test

import (
	"io"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// startBroker starts `vigil broker` on a port, -1 for any, and returns its URL.
func startBroker(t *testing.T, port string) (p *rig.Program, url string) {
	t.Helper()
	p = rig.StartProgram(t, nil, "vigil", "broker", "-p", port)
	url, _ = p.Out.AwaitLine(t, 0, "nats://")
	return p, url
}

// port returns the port of a URL.
func port(url string) string { return url[strings.LastIndexByte(url, ':')+1:] }

// resumedLine is the line with which `vigil sub` reports a deaf window.
var resumedLine = regexp.MustCompile(`^\d\d:\d\d:\d\d\.\d{3}  resumed: nats://\S+: messages published from (\d\d:\d\d:\d\d\.\d{3}) to (\d\d:\d\d:\d\d\.\d{3}) may be missing`)

// The broker ends, once with a FIN and once without, and `vigil sub` reconnects without help.
func TestCommandLine(t *testing.T) {
	t.Parallel()
	broker, url := startBroker(t, strconv.Itoa(testenv.Port(t)))
	sub := rig.StartProgram(t, nil, "vigil", "sub", "-s", url, "ticks.>")
	sub.Err.AwaitLine(t, 0, "connected: "+url)
	pub := rig.StartProgram(t, nil, "vigil", "pub", "-s", url, "ticks.one", "tick {n} of many", "--every", "10ms", "--count", "0")
	sub.Out.AwaitLine(t, 0, "[ticks.one] tick ", " of many")

	testenv.Must(t, broker.Cmd.Process.Kill())
	<-broker.Ended
	_, told := sub.Err.AwaitLine(t, 0, "lost: "+url, " by peer") // closed, or reset if the broker had not read a PING
	broker, again := startBroker(t, port(url))
	if again != url {
		t.Fatalf("the broker is back at %s, not %s", again, url)
	}
	checkResumed(t, sub, told)
	sub.Out.AwaitLine(t, len(sub.Out.String()), "[ticks.one] tick ")

	told = len(sub.Err.String())
	broker.Signal(t, rig.StopSignal)
	_, told = sub.Err.AwaitLine(t, told, "suspect: "+url)
	_, told = sub.Err.AwaitLine(t, told, "lost: "+url, "stale connection, ", "last data ")
	testenv.Must(t, broker.Cmd.Process.Kill())
	<-broker.Ended
	broker, _ = startBroker(t, port(url))
	checkResumed(t, sub, told)
	sub.Out.AwaitLine(t, len(sub.Out.String()), "[ticks.one] tick ")

	for _, p := range []*rig.Program{sub, pub} {
		p.Signal(t, os.Interrupt)
		if status := p.Status(t); status != 130 {
			t.Errorf("%s ended by SIGINT with status %d, want 130", p.Cmd.Args, status)
		}
	}
	broker.Signal(t, syscall.SIGTERM)
	if status := broker.Status(t); status != 0 {
		t.Errorf("vigil broker ended by SIGTERM with status %d, want 0", status)
	}
	started := "vigil: no login configured: every user of this machine can publish and subscribe\n" +
		"vigil: Listening for client connections on 127.0.0.1:" + port(url) + "\nvigil: Server is ready\n"
	version, rest, _ := strings.Cut(broker.Err.String(), "\n")
	if !strings.HasPrefix(version, "vigil: version ") || rest != started+"vigil: the broker has stopped\n" {
		t.Errorf("vigil broker said on standard error: %s", broker.Err.String())
	}
}

// checkResumed waits for the line with the deaf window.
func checkResumed(t *testing.T, sub *rig.Program, from int) {
	t.Helper()
	line, _ := sub.Err.AwaitLine(t, from, "resumed: ")
	if m := resumedLine.FindStringSubmatch(line); m == nil || m[1] >= m[2] && m[2] > "00:01" {
		t.Errorf("no deaf window in %q", line)
	}
}

// The programs exchange messages: subjects, queue groups, standard input, --count.
func TestCommandLineMessages(t *testing.T) {
	t.Parallel()
	_, url := startBroker(t, "-1")
	three := rig.StartProgram(t, nil, "vigil", "sub", "-s", url, "warm", "--count", "3")
	all := rig.StartProgram(t, nil, "vigil", "sub", "-s", url, "in.>")
	members := []*rig.Program{
		rig.StartProgram(t, nil, "vigil", "sub", "-s", url, "in.*", "-q", "group"),
		rig.StartProgram(t, nil, "vigil", "sub", "-s", url, "in.*", "--queue", "group"),
	}
	// The programs do not report when a subscription takes effect. The first message shows it.
	warm := rig.StartProgram(t, nil, "vigil", "pub", "-s", url, "warm", "up {n}", "--every", "5ms", "--count", "0")
	if status := three.Status(t); status != 0 || three.Out.Count("[warm] up ") != 3 {
		t.Errorf("vigil sub --count 3: status %d, and it printed\n%s", status, &three.Out)
	}
	warm.Signal(t, os.Interrupt)
	warm = rig.StartProgram(t, nil, "vigil", "pub", "-s", url, "in.warm", "up", "--every", "5ms", "--count", "0")
	for _, p := range append(members, all) {
		p.Out.AwaitLine(t, 0, "[in.warm] up")
	}
	warm.Signal(t, os.Interrupt)
	warm.Status(t)

	pub := rig.StartProgram(t, strings.NewReader("first\nsecond line\n\n"), "vigil", "pub", "-s", url, "in.one", "-")
	if status := pub.Status(t); status != 0 {
		t.Errorf("vigil pub: status %d", status)
	}
	const want = "[in.one] first\n[in.one] second line\n[in.one] \n"
	testenv.Eventually(t, "the messages are printed", func() bool {
		// The broker may read the last messages of the interrupted publisher late.
		return strings.ReplaceAll(all.Out.String(), "[in.warm] up\n", "") == want
	})
	printed := func(word string) int { return members[0].Out.Count(word) + members[1].Out.Count(word) }
	testenv.Eventually(t, "the queue group has them", func() bool { return printed("[in.one]") >= 3 })
	for _, word := range []string{"[in.one] first\n", "[in.one] second line\n", "[in.one] \n"} {
		if n := printed(word); n != 1 {
			t.Errorf("the queue group printed %q %d times", word, n)
		}
	}
}

// Errors end a program with an exit status for scripts, and with one line on standard error.
func TestCommandLineErrors(t *testing.T) {
	t.Parallel()
	_, url := startBroker(t, "-1")
	taken := port(url)
	refusing := testenv.RefusingURL(t)
	for _, tc := range []struct {
		name   string
		args   string
		stdin  string
		status int
		words  string
	}{
		{name: "port in use", args: "broker -p " + taken, status: 1, words: taken + " address already in use"},
		{name: "port too high", args: "broker -p 65536", status: 2, words: "port 65536"},
		{name: "no address of ours", args: "broker -p -1 -a 192.0.2.1", status: 1, words: "192.0.2.1"},
		{name: "broker with an argument", args: "broker now", status: 2, words: "now"},
		{name: "URL of another scheme", args: "sub -s http://127.0.0.1:1 a", status: 2, words: "http"},
		{name: "URL with a bad port", args: "pub -s nats://127.0.0.1:x a b", status: 2, words: "127.0.0.1:x"},
		{name: "empty URL", args: "sub -s , a", status: 2, words: "URL"},
		{name: "unreachable for sub", args: "sub -s " + refusing + " a", status: 1, words: refusing + " refused"},
		{name: "unreachable for pub", args: "pub -s " + refusing + " a b", status: 1, words: refusing + " refused"},
		{name: "unknown flag", args: "sub --nope a", status: 2, words: "--nope"},
		{name: "unknown command", args: "nope", status: 2, words: "nope"},
		{name: "subject missing", args: "sub", status: 2},
		{name: "subject with a space", args: "pub a|b x", status: 2, words: "space"},
		{name: "pattern with a space", args: "sub a|b", status: 2, words: "space"},
		{name: "empty token", args: "pub a..b x", status: 2, words: "empty token"},
		{name: "empty subject", args: "sub EMPTY", status: 2, words: "empty"},
		{name: "wildcard to publish to", args: "pub a.* x", status: 2, words: "wildcard"},
		{name: "> not at the end", args: "sub a.>.b", status: 2, words: ">"},
		{name: "bad heartbeat", args: "sub --within soon a", status: 2, words: "soon"},
		{name: "heartbeat too fast", args: "sub --within 1ms a", status: 2, words: "1ms"},
		{name: "negative count", args: "sub --count -1 a", status: 2, words: "-1"},
		{name: "payload over the limit", args: "pub -s " + url + " a -", stdin: strings.Repeat("x", 1<<20+1), status: 1, words: "1048577 max_payload"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			args := strings.Fields(tc.args)
			for k, arg := range args { // | is a space
				args[k] = strings.ReplaceAll(strings.ReplaceAll(arg, "|", " "), "EMPTY", "")
			}
			rig.CheckOneLine(t, rig.StartProgram(t, strings.NewReader(tc.stdin), "vigil", args...), tc.status, strings.Fields(tc.words)...)
		})
	}
}

// A client that does not speak the NATS protocol gets an error and is disconnected. Other clients are not affected.
func TestGarbage(t *testing.T) {
	t.Parallel()
	broker, url := startBroker(t, "-1")
	l := rig.Listen(t, &rig.Host{Addr: strings.TrimPrefix(url, "nats://")}, subscriber.Config{Heartbeat: heartbeat.Within(testenv.Patience)})
	got := l.Collect(t, "numbers", "")
	for _, garbage := range []string{
		"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
		"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
		"\x00\x00\x00\x00\r\n",
		"CONNECT {}\r\nPUB a 5\r\nhello, too long\r\n",
		"CONNECT {}\r\nPUB a 99999999999999999999\r\n",
		"CONNECT {}\r\nPUB a -1\r\n",
		"CONNECT nonsense\r\n",
		strings.Repeat("A", 1<<20),
	} {
		conn, err := net.DialTimeout("tcp", strings.TrimPrefix(url, "nats://"), testenv.Patience)
		testenv.Must(t, err)
		testenv.Must(t, conn.SetDeadline(time.Now().Add(testenv.Patience)))
		_, _ = io.WriteString(conn, garbage) // the broker may close the connection in the middle
		answer, err := io.ReadAll(conn)
		if err, ok := err.(net.Error); ok && err.Timeout() {
			t.Errorf("the broker keeps the connection after %.20q; it answered %q", garbage, answer)
		}
		if !strings.HasPrefix(string(answer), "INFO {") {
			t.Errorf("the broker greeted with %q", answer)
		}
		testenv.Must(t, conn.Close())
	}
	pub := rig.StartProgram(t, nil, "vigil", "pub", "-s", url, "numbers", "7")
	got.Await(t, 7)
	if status := pub.Status(t); status != 0 {
		t.Errorf("vigil pub: status %d", status)
	}
	if n := len(l.Events.All(subscriber.EventLost)); n > 0 {
		t.Errorf("a bystander lost its connection:\n%s", &l.Events)
	}
	broker.Signal(t, syscall.SIGTERM)
	if status := broker.Status(t); status != 0 {
		t.Errorf("status %d after SIGTERM", status)
	}
}
