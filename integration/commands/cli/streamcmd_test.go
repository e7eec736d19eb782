//go:build slow

package cli_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// streamTool runs vigil stream at one server.
type streamTool struct {
	t   *testing.T
	url string
}

// withStreamTool runs a test with Vigil's broker and with nats-server. DIR in conf is replaced by a new directory.
func withStreamTool(t *testing.T, conf string, test func(*testing.T, streamTool)) {
	t.Parallel()
	file := func(t *testing.T) string {
		dir := t.TempDir()
		return writeConf(t, filepath.Join(dir, "nats.conf"), strings.ReplaceAll(conf, "DIR", fmt.Sprintf("%q", dir)))
	}
	t.Run("vigil", func(t *testing.T) {
		test(t, streamTool{t, runBroker(t, "-a", "127.0.0.1", "-p", "-1", "-c", file(t)).url})
	})
	t.Run("nats-server", func(t *testing.T) {
		options := testenv.MustGet[*server.Options](t)(server.ProcessConfigFile(file(t)))
		test(t, streamTool{t, natsserver.Start(t, *options).ClientURL()})
	})
}

// want runs a command, and returns its output with single spaces. That must contain the texts. An error must be one line.
func (s streamTool) want(status int, command string, texts ...string) string {
	s.t.Helper()
	out, complaint := run(s.t, status, strings.Fields("stream "+command+" --within 2m --timeout 2m -s "+s.url)...)
	if strings.Count(complaint, "\n") != min(status, 1) {
		s.t.Errorf("%s: standard error has %q", command, complaint)
	}
	printed := strings.Join(strings.Fields(out+complaint), " ")
	for _, text := range texts {
		if !strings.Contains(printed, text) {
			s.t.Errorf("%s: printed %q, want %q", command, printed, text)
		}
	}
	return printed
}

func TestStreamCommands(t *testing.T) {
	withStreamTool(t, "jetstream { store_dir: DIR }", func(t *testing.T, s streamTool) {
		for range 2 {
			s.want(0, "add ORDERS --subjects orders.>,carts --subjects bills --max-age 7d --max-bytes 1.5MB",
				"subjects bills carts orders.>", "max-age 7d", "max-bytes 1.5 MiB", "dupe-window 2m", "replicas 1")
		}
		s.want(1, "add ORDERS --subjects bills,carts,orders.> --max-age 1h", "max-age 168h0m0s instead of 1h0m0s")
		s.want(1, "add NEW --subjects orders.new", "overlap", "vigil stream ls")
		s.want(1, "add NEW --subjects new --replicas 3", "only 1 replica")
		s.want(2, "add NEW", "--subjects")

		js := streamsOf(t, s.url)
		defer js.Conn().Close()
		for _, subject := range []string{"orders.a", "carts", "orders.b", "orders.c"} {
			testenv.MustGet[*jetstream.PubAck](t)(js.Publish(t.Context(), subject, nil))
		}
		billing := jetstream.ConsumerConfig{Durable: "billing", FilterSubject: "orders.>"}
		consumer := testenv.MustGet[jetstream.Consumer](t)(js.CreateConsumer(t.Context(), "ORDERS", billing))
		testenv.MustGet[jetstream.Msg](t)(consumer.Next())
		s.want(0, "info ORDERS", "max-age 7d", "messages 4", "billing 3 2 1 orders.>")
		s.want(0, "info ORDERS --json", `"max_age_ms":604800000`, `"behind":3,"unread":2,"unacked":1`)

		s.want(2, "rm ORDERS", "--force")
		s.want(0, "ls", "ORDERS 4")
		s.want(0, "rm ORDERS -f --json", `{"type":"removed","name":"ORDERS"}`)
		s.want(1, "rm ORDERS -f", "no stream", "vigil stream ls")
		s.want(1, "info ORDERS --json", `"type":"error"`, "vigil stream add")
	})
}

func TestStreamListsHaveAllPages(t *testing.T) {
	const count = 260 // a page has 256
	withStreamTool(t, "jetstream { store_dir: DIR }", func(t *testing.T, s streamTool) {
		js := streamsOf(t, s.url)
		defer js.Conn().Close()
		for i := range count {
			name := fmt.Sprint("S", i)
			testenv.MustGet[jetstream.Stream](t)(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Storage: jetstream.MemoryStorage}))
			testenv.MustGet[jetstream.Consumer](t)(js.CreateConsumer(t.Context(), "S0", jetstream.ConsumerConfig{Durable: name}))
		}
		for command, record := range map[string]string{"ls": `"type":"stream"`, "info S0": `"type":"consumer"`} {
			printed := s.want(0, command+" --json", `"name":"S99"`)
			if got := strings.Count(printed, record); got != count {
				t.Errorf("%s: %d records, want %d", command, got, count)
			}
		}
		s.want(1, "add S0 --subjects S0", "storage memory instead of file")
	})
}

var streamCommands = []string{"add S --subjects s", "ls", "info S", "rm S -f"}

func TestStreamCommandsWithoutJetStream(t *testing.T) {
	withStreamTool(t, "server_name: plain", func(_ *testing.T, s streamTool) {
		for _, command := range streamCommands {
			s.want(1, command, "--jetstream")
		}
	})
}

func TestStreamCommandsWithoutPermission(t *testing.T) {
	const conf = `jetstream { store_dir: DIR }
accounts {
	A { jetstream: enabled, users: [
		{user: admin, password: p}
		{user: reader, password: p, permissions: {publish: "$JS.API.STREAM.INFO.*"}}
		{user: noapi, password: p, permissions: {publish: s}}
		{user: noinbox, password: p, permissions: {subscribe: s}}
	]}
	B { users: [{user: other, password: p}] }
}`
	const as = " --password p --user "
	withStreamTool(t, conf, func(_ *testing.T, s streamTool) {
		s.want(1, "add S --subjects s"+as+"reader", `no permission to publish to "$JS.API.STREAM.CREATE.S"`)
		s.want(0, "add S --subjects s"+as+"admin")
		s.want(0, "add S --subjects s"+as+"reader")
		for _, command := range streamCommands {
			s.want(1, command+as+"noapi", `no permission to publish to "$JS.API.STREAM.`)
			s.want(1, command+as+"other", "jetstream: enabled")
			s.want(1, command+as+"noinbox", `no permission to subscribe to "_INBOX.`)
		}
		s.want(0, "info S"+as+"admin") // no rm has removed it
	})
}

func TestTestBrokerKeepsStreams(t *testing.T) {
	t.Parallel()
	url, control := runTestBroker(t, "--jetstream")
	s := streamTool{t, url}
	s.want(0, "add S --subjects s")
	run(t, 0, "req", "s", "kept", "--timeout", "2m", "-s", url)
	for _, step := range []string{"crash", "restart", "kill", "restart"} {
		if status, text := ask(t, http.MethodPost, control+"/v1/"+step, ""); status >= http.StatusMultipleChoices {
			t.Fatalf("%s: %s", step, text)
		}
	}
	s.want(0, "info S", "messages 1")
}

// In the nats tool, 1M is 1 MiB.
func TestStreamAddAcceptsBothSizes(t *testing.T) {
	withStreamTool(t, "jetstream { store_dir: DIR }", func(_ *testing.T, s streamTool) {
		for range 2 {
			s.want(0, "add DECIMAL --subjects d --max-bytes 1M --json", `"max_bytes":1000000`)
		}
		s.want(1, "add DECIMAL --subjects d --max-bytes 1MB", "max-bytes 1000000 instead of 1048576")
		s.want(0, "add BINARY --subjects b --max-bytes 1MB")
		s.want(0, "add BINARY --subjects b --max-bytes 1M", "max-bytes 1.0 MiB")
		s.want(1, "add BINARY --subjects b --max-bytes 1M --max-age 1h", "settings: max-age unlimited instead of 1h0m0s;")
		s.want(1, "add BINARY --subjects b --max-bytes 1000000", "max-bytes 1048576 instead of 1000000")
	})
}
