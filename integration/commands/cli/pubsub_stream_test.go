//go:build slow

package cli_test

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

const usersOfOrders = `
no_auth_user: admin
authorization { users: [
	{user: admin, password: p}
	{user: writer, password: p, permissions: {publish: "orders.1", subscribe: "_INBOX.>"}}
	{user: noinbox, password: p, permissions: {subscribe: "other"}}
	{user: noack, password: p, permissions: {publish: "$JS.API.>"}}
	{user: noinfo, password: p, permissions: {publish: {deny: "$JS.API.CONSUMER.INFO.>"}}}
	{user: noupdate, password: p, permissions: {publish: {deny: "$JS.API.CONSUMER.CREATE.>"}}}
]}`

// withOrders runs test at both servers, with the stream ORDERS. url is the flag for the server.
func withOrders(t *testing.T, test func(t *testing.T, url string, js jetstream.JetStream)) {
	t.Parallel()
	servers := map[string]func(t *testing.T, conf string) string{
		"vigil": func(t *testing.T, conf string) string { return runBroker(t, "-c", conf).url },
		"nats-server": func(t *testing.T, conf string) string {
			options := testenv.MustGet[*server.Options](t)(server.ProcessConfigFile(conf))
			return natsserver.Start(t, *options).ClientURL()
		},
	}
	for name, startServer := range servers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			conf := filepath.Join(t.TempDir(), "conf")
			writeConf(t, conf, fmt.Sprintf("host: \"127.0.0.1\"\nport: -1\njetstream {store_dir: %q}%s", t.TempDir(), usersOfOrders))
			url := startServer(t, conf)
			js := streamsOf(t, url)
			defer js.Conn().Close()
			createStream(t, js, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>", "some.1"}})
			test(t, "--server="+url, js)
		})
	}
}

func createStream(t testing.TB, js jetstream.JetStream, config jetstream.StreamConfig) jetstream.Stream {
	t.Helper()
	return testenv.MustGet[jetstream.Stream](t)(js.CreateStream(t.Context(), config))
}

func numberedLines(first, last int) string {
	var b strings.Builder
	for n := first; n <= last; n++ {
		fmt.Fprintln(&b, n)
	}
	return b.String()
}

// wantFailures runs the command lines at the same time. Each must end with this status, and with its text in the last line.
func wantFailures(t *testing.T, status int, url string, texts map[string]string) {
	t.Helper()
	running := make(map[string]*process)
	for line := range texts {
		running[line] = start(t, nil, "", append(strings.Fields(line), url)...)
	}
	for line, p := range running {
		p.wantStatus(t, status)
		lines := strings.Split(strings.TrimSpace(p.stderr.String()), "\n")
		if last := lines[len(lines)-1]; !strings.Contains(last, texts[line]) {
			t.Errorf("%s: printed %q, want %q", line, last, texts[line])
		}
	}
}

func TestSubStartsInAStream(t *testing.T) {
	withOrders(t, func(t *testing.T, url string, _ jetstream.JetStream) {
		// This user may not use the JetStream API.
		start(t, nil, numberedLines(1, 5000), "pub", url, "orders.1", "-", "-J", "--user=writer", "--password=p").wantStatus(t, 0)
		for _, c := range []struct{ args, want string }{
			{"orders.> --all --count 5000", numberedLines(1, 5000)},
			{"orders.> --since 1h --count 1", "1\n"},
			{"orders.> --since 7d --count 1", "1\n"},
			{"--stream ORDERS --start-sequence 7 --count 2", "7\n8\n"},
			{"orders.> --new --wait 50ms", ""},
			{"orders.> --durable d --all --count 300", numberedLines(1, 300)},
			{"orders.> --durable d --all --count 1", "301\n"},
			{"orders.> --durable d --count 300", numberedLines(302, 601)},
		} {
			got, _ := run(t, 0, append([]string{"sub", url, "--raw"}, strings.Fields(c.args)...)...)
			if got != c.want {
				t.Errorf("%s: printed %.100q, want %.100q", c.args, got, c.want)
			}
		}
	})
}

// The consumer is deleted with its stream, so the next run looks like the first one.
func TestSubReportsANewConsumer(t *testing.T) {
	withOrders(t, func(t *testing.T, url string, js jetstream.JetStream) {
		sub := func(flags ...string) (printed string) {
			stdout, stderr := run(t, 0, append([]string{"sub", url, "orders.>", "--wait=50ms"}, flags...)...)
			return stdout + stderr
		}
		run(t, 0, "pub", url, "orders.1", "x", "-J", "--count=5")
		const note = "created the consumer d of stream ORDERS; it starts at sequence "
		if got := sub("--durable=d"); !strings.Contains(got, note+"1\n") {
			t.Errorf("the first run printed %q", got)
		}
		if got := sub("--durable=late", "--new"); !strings.Contains(got, "it starts at sequence 6\n") {
			t.Errorf("the first run with --new printed %q", got)
		}
		if got := sub("--durable=d") + sub("--new"); strings.Contains(got, "created") {
			t.Errorf("runs that create no durable consumer printed %q", got)
		}

		createStream(t, js, jetstream.StreamConfig{Name: "unused"}) // or nats-server removes the account's directory
		testenv.Must(t, js.DeleteStream(t.Context(), "ORDERS"))
		createStream(t, js, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
		run(t, 0, "pub", url, "orders.1", "x", "-J", "--count=3")
		got := sub("--durable=d", "--json")
		if !strings.Contains(got, `"type":"note"`) || !strings.Contains(got, note+`1"`) {
			t.Errorf("the run at the new stream printed %q", got)
		}
	})
}

func TestPubAndSubNameTheRemedy(t *testing.T) {
	withOrders(t, func(t *testing.T, url string, js jetstream.JetStream) {
		for _, subject := range []string{"plain", "some.2"} {
			_, err := js.Conn().SubscribeSync(subject)
			testenv.Must(t, err)
		}
		createStream(t, js, jetstream.StreamConfig{Name: "small", MaxMsgs: 2, Discard: jetstream.DiscardNew})
		run(t, 0, "pub", url, "orders.1", "x", "-J")
		wantFailures(t, 1, url, map[string]string{
			"pub -J none x":               `vigil stream add NAME --subjects "none"`,
			"pub -J plain x --count 0":    `vigil stream add NAME --subjects "plain"`,
			"pub -J some.{n} x --count 2": "vigil stream add",
			"pub -J small x --count 0":    "is full",

			"sub none --all":    `vigil stream add NAME --subjects "none"`,
			"sub order.1 --all": `streams hold "orders.>", "s`,
			"sub --stream NONE": "vigil stream ls",
			"sub some.* --all":  "with --stream ORDERS",
			"sub > --all":       "choose one with --stream",
		})
		wantFailures(t, 1, url, map[string]string{
			"pub -J small x": "is full",

			"pub -J orders.{n} x --count 2 --user writer --password p":           `no permission to publish to "orders.2"`,
			"pub -J orders.1 x --user noinbox --password p":                      `no permission to subscribe to "_INBOX.`,
			"sub orders.> --all --user writer --password p":                      `no permission to publish to "$JS.API.`,
			"sub orders.> --all --durable d --count 1 --user noack --password p": `no permission to publish to "$JS.ACK.`,
		})
		wantFailures(t, 3, url, map[string]string{"pub -J plain x --timeout 20ms": "--timeout"})
	})
}

func TestPubAndSubWithoutJetStream(t *testing.T) {
	brokers(t, func(t *testing.T, url string) {
		wantFailures(t, 1, "--server="+url, map[string]string{
			"pub -J s x":  "vigil broker --jetstream",
			"sub s --all": "vigil broker --jetstream",
		})
	})
}

// The command fails while it waits for input.
func TestPubEndsWithItsStream(t *testing.T) {
	withOrders(t, func(t *testing.T, url string, js jetstream.JetStream) {
		stdin, input, err := os.Pipe()
		testenv.Must(t, err)
		defer stdin.Close()
		defer input.Close()
		pub := startWith(t, nil, nil, stdin, "pub", url, "orders.1", "-", "-J")
		testenv.MustGet[int](t)(io.WriteString(input, "1\n2\n"))
		run(t, 0, "sub", url, "orders.>", "--all", "--count=2")
		testenv.Must(t, js.DeleteStream(t.Context(), "ORDERS"))
		testenv.MustGet[int](t)(io.WriteString(input, "3\n"))
		pub.wantStatus(t, 1)
		pub.stderr.awaitText(t, "vigil stream add")
	})
}

// A responder plays a stream at a hub that hangs. The server's own JetStream does not list that stream.
func TestPubWaitsForAStreamInAnotherDomain(t *testing.T) {
	t.Parallel()
	url := natsserver.Start(t, server.Options{JetStream: true, JetStreamDomain: "edge", StoreDir: t.TempDir()}).ClientURL()
	nc := streamsOf(t, url).Conn()
	defer nc.Close()
	copies := 0
	_, err := nc.Subscribe("s", func(m *nats.Msg) {
		if copies++; copies == 1 || copies > 3 {
			_ = m.Respond(fmt.Appendf(nil, `{"stream":"S","domain":"hub","seq":%d}`, copies))
		}
	})
	testenv.Must(t, err)
	testenv.Must(t, nc.Flush())
	if _, got := run(t, 0, "pub", "-J", "s", "x", "--count=2", "-s", url); strings.Count(got, "store delayed") != 1 {
		t.Errorf("printed %q, want the delay once", got)
	}
}

// The first message is stored, but its ack is lost with the connection.
func TestPubStoresOnceAfterAReconnect(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Config{JetStream: true})
	url := "--server=" + b.URL()
	run(t, 0, "stream", "add", "S", "--subjects=s", url)
	sub := start(t, nil, "", "sub", url, "s", "--raw", "--all", "--count=2")
	stdin, input := io.Pipe()
	defer input.Close()
	pub := startWith(t, nil, nil, stdin, "pub", url, "s", "-", "-J", "--connection-name=pub")
	pub.stderr.awaitText(t, "connected")

	b.Client("pub").BlackHole(t, brokertest.FromBroker)
	testenv.MustGet[int](t)(io.WriteString(input, "1\n2\n"))
	sub.stdout.awaitText(t, "1\n")
	b.Client("pub").Reset(t)
	b.Client("pub").Heal(t)
	pub.stderr.awaitText(t, "will send 1 unconfirmed message again")
	pub.stderr.awaitText(t, "sending all messages that the stream has not confirmed")
	input.Close()

	pub.wantStatus(t, 0)
	sub.wantStatus(t, 0)
	if got := sub.stdout.String(); got != "1\n2\n" {
		t.Errorf("printed %q", got)
	}
}

func TestDurableContinuesAfterCtrlC(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("a process cannot send Ctrl-C")
	}
	withOrders(t, func(t *testing.T, url string, _ jetstream.JetStream) {
		pub := start(t, nil, "", "pub", url, "orders.1", "{n}", "-J", "--count=0", "--every=100us")
		args := []string{"sub", url, "orders.>", "--raw", "--all", "--durable=d"}
		sub := start(t, nil, "", args...)
		sub.stdout.awaitText(t, "\n100\n")
		testenv.Must(t, sub.cmd.Process.Signal(os.Interrupt))
		sub.wantStatus(t, 130)
		rest, _ := run(t, 0, append(args, "--count=100")...)
		if got := sub.stdout.String() + rest; got != numberedLines(1, strings.Count(got, "\n")) {
			t.Errorf("both runs printed %q", got)
		}
		testenv.Must(t, pub.cmd.Process.Signal(os.Interrupt))
		pub.wantStatus(t, 130)
	})
}

func TestWrongFlagsForStreams(t *testing.T) {
	t.Parallel()
	wantFailures(t, 2, "--server="+runBroker(t, "-p", "-1").url, map[string]string{
		"pub -J s x --reply r":                "exclude each other",
		"sub s --all --since 1m":              "--all and --since",
		"sub s --durabel d":                   "did you mean --durable?",
		"sub s --durable=":                    "want a name",
		"sub s --durable a.b":                 `--durable "a.b"`,
		"sub s --start-sequence 0":            "want 1 or more",
		"sub s --new --queue q":               "the same --durable",
		"sub a b --durable d":                 "only one SUBJECT",
		"sub s --durable d --report-subjects": "exclude each other",
	})
}

func TestPubReportsWhatIsStored(t *testing.T) {
	withOrders(t, func(t *testing.T, url string, _ jetstream.JetStream) {
		withIDs := []string{"pub", url, "orders.1", "x", "-J", "-H", "Nats-Msg-Id:{n}"}
		if _, got := run(t, 0, append(withIDs, "--count=2")...); !strings.Contains(got, "stored 2 messages") || strings.Contains(got, "duplicate") {
			t.Errorf("new IDs: printed %q", got)
		}
		if _, got := run(t, 0, append(withIDs, "--count=3")...); strings.Contains(got, "stored") || !strings.Contains(got, "2 duplicates") {
			t.Errorf("known IDs: printed %q", got)
		}
		wantFailures(t, 1, url, map[string]string{"pub -J order.1 x": `streams hold "orders.>", "some.1"`})
		if runtime.GOOS == "windows" {
			return // a process cannot send Ctrl-C
		}

		stdin, input, err := os.Pipe()
		testenv.Must(t, err)
		defer stdin.Close()
		defer input.Close()
		pub := startWith(t, nil, nil, stdin, "pub", url, "some.1", "-", "-J")
		testenv.MustGet[int](t)(io.WriteString(input, numberedLines(1, 3)))
		run(t, 0, "sub", url, "some.1", "--stream=ORDERS", "--all", "--count=3")
		testenv.Must(t, pub.cmd.Process.Signal(os.Interrupt))
		pub.wantStatus(t, 130)
		pub.stderr.awaitText(t, "stored 3 of 3 messages")
	})
}
