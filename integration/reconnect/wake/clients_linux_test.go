//go:build slow

package wake_test

import (
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/lab/fault"
	"vigil/internal/lab/natsjs"
	"vigil/internal/testenv"
)

var withoutKeepAlive = &net.Dialer{KeepAlive: -1}

func (s *site) connect() *nats.Conn {
	options := []nats.Option{
		nats.Dialer(withoutKeepAlive), nats.PingInterval(time.Hour), nats.Timeout(testenv.Patience),
		nats.MaxReconnects(-1), nats.ReconnectWait(10 * time.Millisecond), nats.ReconnectJitter(0, 0),
	}
	if s.caFile != "" {
		options = append(options, nats.RootCAs(s.caFile))
	}
	nc := testenv.MustGet[*nats.Conn](s.t)(nats.Connect(s.addr.String(), options...))
	s.t.Cleanup(nc.Close)
	return nc
}

// startNATSGo starts a subscriber that answers requests.
func (s *site) startNATSGo() {
	nc := s.connect()
	_, err := nc.Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(nil) }) // the test awaits the reply
	testenv.Must(s.t, err)
	testenv.Must(s.t, nc.Flush())
}

const natsJSProgram = `import { connect } from "@nats-io/transport-node";
const [servers, caFile] = process.argv.slice(2);
const nc = await connect({ servers, pingInterval: 3600_000, ...(caFile && { tls: { caFile } }) });
nc.subscribe("echo", { callback: (_, m) => m.respond() });
await nc.flush();
console.log("subscribed");
`

// startNATSJS is startNATSGo for nats.js.
func (s *site) startNATSJS() {
	t := s.t
	if natsJSErr != nil && os.Getenv("VIGIL_REQUIRE_NODE") == "" {
		t.Skip(natsJSErr)
	}
	testenv.Must(t, natsJSErr)
	dir := t.TempDir()
	program := filepath.Join(dir, "echo.mjs")
	testenv.Must(t, os.WriteFile(program, []byte(natsJSProgram), 0o600))
	testenv.Must(t, os.Symlink(filepath.Join(natsJSDir, "node_modules"), filepath.Join(dir, "node_modules")))
	node := fault.Command{Path: natsjs.Node, Args: []string{program, s.addr.String(), s.caFile}}
	t.Cleanup(testenv.MustGet[*fault.Process](t)(fault.StartProcess(t.Context(), node)).Kill)
}

func (s *site) awaitReply() {
	s.t.Helper()
	nc := s.connect()
	defer nc.Close()
	testenv.Eventually(s.t, "the subscriber's reply", func() bool {
		_, err := nc.Request("echo", nil, testenv.Patience)
		return err == nil
	})
}
