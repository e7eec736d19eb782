package vigil

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// listed is a package in the output of `go list -json`.
type listed struct {
	ImportPath string
	Imports    []string
	Deps       []string
	GoFiles    []string
	Standard   bool
}

// list returns the packages that `go list` prints, by import path.
func list(t *testing.T, args ...string) map[string]listed {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-json=ImportPath,Imports,Deps,GoFiles,Standard"}, args...)...)
	out, err := cmd.Output()
	if err != nil {
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			t.Fatalf("go list: %v\n%s", err, exit.Stderr)
		}
		t.Fatal(err)
	}
	all := make(map[string]listed)
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listed
		if err := dec.Decode(&p); err == io.EOF {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all[p.ImportPath] = p
	}
}

func isStandard(path string) bool {
	return !strings.Contains(strings.Split(path, "/")[0], ".") && !isOurs(path)
}
func isOurs(path string) bool { return strings.HasPrefix(path, "vigil/") }

// allowed has, for each package, the packages of this project that it may import, and the modules of others. A package
// without a rule is an error. The order is that of the folders.
var allowed = map[string]struct {
	ours   []string
	others []string
	reason string
}{
	"vigil/auth": {
		ours:   []string{"vigil/internal/nkey"},
		reason: "credentials are read without a connection and without modules of others",
	},
	"vigil/broker": {
		ours: []string{
			"vigil/broker/internal/monitor", "vigil/broker/internal/service", "vigil/heartbeat", "vigil/internal/nkey", "vigil/internal/subject",
			"vigil/internal/wire",
		},
		reason: "programs embed the broker, so it must not link the clients or modules of others",
	},
	"vigil/broker/brokertest": {
		ours:   []string{"vigil/broker", "vigil/internal/testbroker/embedded", "vigil/internal/testbroker/faultproxy"},
		reason: "tests with Vigil's broker link no modules of others",
	},
	"vigil/broker/brokertest/natstest": {
		ours:   []string{"vigil/broker/brokertest"},
		others: []string{"github.com/nats-io/"},
		reason: "only tests that choose nats-server link it",
	},
	"vigil/broker/conf": {
		ours:   []string{"vigil/auth", "vigil/broker", "vigil/broker/jetstream", "vigil/broker/login", "vigil/broker/websocket", "vigil/internal/subject"},
		others: []string{"github.com/nats-io/nkeys", "github.com/nats-io/jwt"},
		reason: "a configuration file can enable every part of the broker; programs without such a file do not link them",
	},
	"vigil/broker/internal/monitor": {
		ours:   []string{"vigil/broker/internal/service", "vigil/internal/doctor", "vigil/internal/doctor/status", "vigil/internal/subject"},
		reason: "monitoring uses snapshots and does not depend on how the broker works",
	},
	"vigil/broker/internal/service": {
		ours:   []string{"vigil/internal/wire"},
		reason: "it is the interface between the broker and the services in its process, and depends on neither",
	},
	"vigil/broker/internal/store": {
		ours:   []string{"vigil/internal/subject"},
		reason: "the store only writes and reads messages, and does not depend on the broker",
	},
	"vigil/broker/internal/archive": {
		others: []string{"github.com/klauspost/compress", "github.com/minio/highwayhash"},
		reason: "the formats of backups are nats-server's, with its compression and checksums, and do not depend on the store",
	},
	"vigil/broker/jetstream": {
		ours:   []string{"vigil/broker", "vigil/broker/internal/archive", "vigil/broker/internal/service", "vigil/broker/internal/store", "vigil/internal/subject", "vigil/internal/wire"},
		others: []string{"github.com/robfig/cron"},
		reason: "streams use the broker, but the broker does not import them; programs without streams do not link them",
	},
	"vigil/broker/login": {
		ours:   []string{"vigil/broker", "vigil/internal/subject"},
		others: []string{"github.com/nats-io/nkeys", "github.com/nats-io/jwt", "golang.org/x/crypto/bcrypt"},
		reason: "only programs with hashed passwords, keys or JWTs link the modules for them",
	},
	"vigil/broker/websocket": {
		ours:   []string{"vigil/broker"},
		others: []string{"github.com/gobwas/ws"},
		reason: "only programs with WebSocket clients link the module for them",
	},
	"vigil/cmd/vigil": {
		ours: []string{
			"vigil/auth", "vigil/broker", "vigil/broker/conf", "vigil/broker/jetstream", "vigil/broker/websocket", "vigil/heartbeat",
			"vigil/internal/cli", "vigil/internal/client/eventfilter", "vigil/internal/doctor", "vigil/internal/doctor/status",
			"vigil/internal/move", "vigil/internal/subject", "vigil/internal/testbroker/control", "vigil/internal/testbroker/embedded",
			"vigil/internal/testbroker/faultproxy", "vigil/publisher", "vigil/subscriber",
		},
		others: []string{"github.com/spf13/cobra", "github.com/spf13/pflag", "github.com/google/uuid"},
		reason: "users install this program, so it must stay small",
	},
	"vigil/cmd/vigil-lab": {
		ours: []string{
			"vigil/internal/cli", "vigil/internal/lab", "vigil/internal/lab/bench", "vigil/internal/lab/bench/client",
			"vigil/internal/lab/bench/herd", "vigil/internal/lab/detectorsim", "vigil/internal/lab/fault", "vigil/internal/lab/growth", "vigil/internal/lab/heartbeatdemo",
			"vigil/internal/lab/idle", "vigil/internal/lab/matrix", "vigil/internal/lab/natsjs", "vigil/internal/lab/poweroff",
			"vigil/internal/lab/queue", "vigil/internal/lab/report",
		},
		others: []string{"github.com/spf13/cobra", "github.com/jedib0t/go-pretty"},
		reason: "this program has the commands of all tools of the lab",
	},
	"vigil/connection": {
		ours: []string{
			"vigil/heartbeat", "vigil/internal/client/clienterr", "vigil/internal/client/sockerr", "vigil/internal/humantime",
			"vigil/internal/wire",
		},
		reason: "events and errors are the same for the clients and for the guard, so they depend on neither",
	},
	"vigil/guard": {
		ours:   []string{"vigil/connection", "vigil/heartbeat", "vigil/internal/client/liveness"},
		others: []string{"github.com/nats-io/nats.go"},
		reason: "it is for programs with nats.go; no other public package except natstest needs that module",
	},
	"vigil/health": {
		ours:   []string{"vigil/connection"},
		reason: "it accepts anything that reports like a client; only programs that import it link net/http",
	},
	"vigil/heartbeat": {reason: "detectors have no I/O and no clock, so anyone can use and test them"},
	"vigil/heartbeat/research": {
		ours:   []string{"vigil/heartbeat"},
		reason: "detectors for comparison are separate, so that users need not read about them",
	},
	"vigil/heartbeat/udp": {
		ours:   []string{"vigil/heartbeat"},
		reason: "it connects the detectors to UDP, for programs without a connection to watch",
	},
	"vigil/integration/orders": {
		others: []string{"github.com/nats-io/nats.go"},
		reason: "it is an example of a user's application, which does not use Vigil",
	},
	"vigil/internal/cli": {
		others: []string{"github.com/spf13/cobra", "github.com/spf13/pflag", "golang.org/x/term"},
		reason: "it has the common parts of the command lines, and does not depend on the commands",
	},
	"vigil/internal/client": {
		ours: []string{
			"vigil/auth", "vigil/connection", "vigil/heartbeat", "vigil/internal/client/liveness", "vigil/internal/client/merge",
			"vigil/internal/client/sockerr", "vigil/internal/humantime", "vigil/internal/subject", "vigil/internal/wire",
		},
		others: []string{"golang.org/x/net/publicsuffix"},
		reason: "clients do not depend on the broker; x/net is for the public suffix list",
	},
	"vigil/internal/client/clienterr": {reason: "it only formats errors"},
	"vigil/internal/client/eventfilter": {
		ours:   []string{"vigil/connection"},
		reason: "the log and the command line select the same events",
	},
	"vigil/internal/client/jsapi": {
		ours:   []string{"vigil/internal/subject", "vigil/internal/wire"},
		reason: "it has the requests and responses of the JetStream API, and does no I/O",
	},
	"vigil/internal/client/liveness": {
		ours:   []string{"vigil/connection", "vigil/heartbeat", "vigil/internal/client/eventfilter"},
		others: []string{"golang.org/x/sys"},
		reason: "the clients and the guard share the detection, which does not depend on the protocol; x/sys is for TCP_INFO",
	},
	"vigil/internal/client/merge":   {reason: "it only decides which copies of messages to deliver"},
	"vigil/internal/client/sockerr": {reason: "it only classifies errors"},
	"vigil/internal/doctor":         {reason: "it examines any server; its callers pass the connection"},
	"vigil/internal/doctor/status": {
		ours:   []string{"vigil/internal/doctor"},
		reason: "the page shows the results of package doctor, wherever they come from",
	},
	"vigil/internal/humantime": {reason: "it only formats durations"},
	"vigil/internal/lab": {
		ours: []string{
			"vigil/broker", "vigil/broker/jetstream", "vigil/broker/websocket", "vigil/connection", "vigil/guard", "vigil/heartbeat",
			"vigil/internal/lab/fault", "vigil/internal/testenv/pki", "vigil/internal/wire", "vigil/publisher", "vigil/subscriber",
		},
		others: []string{"github.com/nats-io/", "golang.org/x/sys"},
		reason: "the lab runs all brokers and clients, including nats-server and nats.go; x/sys is for TCP_USER_TIMEOUT",
	},
	"vigil/internal/lab/bench": {
		ours:   []string{"vigil/internal/lab/bench/worker", "vigil/internal/lab/fault", "vigil/internal/lab/report"},
		others: []string{"github.com/gobwas/ws", "github.com/jedib0t/go-pretty", "golang.org/x/sys"},
		reason: "the benchmark treats all brokers and clients alike, so it uses them only as processes",
	},
	"vigil/internal/lab/bench/client": {
		ours:   []string{"vigil/guard", "vigil/internal/lab/bench/worker", "vigil/internal/lab/fault", "vigil/publisher", "vigil/subscriber"},
		others: []string{"github.com/nats-io/nats.go"},
		reason: "the benchmark starts it as a process that uses one client library",
	},
	"vigil/internal/lab/bench/herd": {
		ours:   []string{"vigil/internal/lab/bench/worker", "vigil/internal/lab/fault", "vigil/subscriber"},
		others: []string{"github.com/nats-io/nats.go"},
		reason: "the benchmark starts it as a process with thousands of clients of one library",
	},
	"vigil/internal/lab/bench/worker": {reason: "the benchmark and its processes share this protocol, so it depends on neither"},
	"vigil/internal/lab/detectorsim": {
		ours:   []string{"vigil/heartbeat", "vigil/heartbeat/research", "vigil/internal/lab/report"},
		others: []string{"github.com/jedib0t/go-pretty"},
		reason: "detectors are simulated in virtual time, without a network or clients",
	},
	"vigil/internal/lab/fault": {
		others: []string{"github.com/vishvananda/", "github.com/google/nftables", "golang.org/x/sys"},
		reason: "faults affect processes and packets, whatever program uses them",
	},
	"vigil/internal/lab/growth": {
		ours:   []string{"vigil/internal/lab", "vigil/internal/lab/fault", "vigil/internal/lab/report"},
		others: []string{"github.com/nats-io/nats.go", "github.com/jedib0t/go-pretty"},
		reason: "tools of the lab share package lab, and do not depend on each other; nats.go is the client for both brokers",
	},
	"vigil/internal/lab/heartbeatdemo": {
		ours:   []string{"vigil/heartbeat", "vigil/heartbeat/udp", "vigil/internal/lab/fault", "vigil/internal/lab/report"},
		others: []string{"github.com/jedib0t/go-pretty", "golang.org/x/sys"},
		reason: "the demonstration has its own protocol; x/sys is for TCP keep-alive",
	},
	"vigil/internal/lab/idle": {
		ours:   []string{"vigil/internal/lab", "vigil/internal/lab/fault", "vigil/internal/lab/report"},
		others: []string{"github.com/jedib0t/go-pretty"},
		reason: "tools of the lab share package lab, and do not depend on each other",
	},
	"vigil/internal/lab/matrix": {
		ours:   []string{"vigil/broker", "vigil/internal/lab", "vigil/internal/lab/fault", "vigil/internal/lab/natsjs", "vigil/internal/lab/report"},
		others: []string{"github.com/nats-io/", "github.com/jedib0t/go-pretty", "github.com/google/uuid"},
		reason: "tools of the lab share package lab, and do not depend on each other; the page shows the versions of the tested modules",
	},
	"vigil/internal/lab/natsjs": {reason: "it only installs nats.js"},
	"vigil/internal/lab/poweroff": {
		ours:   []string{"vigil/internal/lab", "vigil/internal/lab/fault", "vigil/internal/lab/report"},
		others: []string{"github.com/jedib0t/go-pretty", "github.com/google/uuid"},
		reason: "tools of the lab share package lab, and do not depend on each other",
	},
	"vigil/internal/lab/queue": {
		ours:   []string{"vigil/internal/lab", "vigil/internal/lab/fault", "vigil/internal/lab/report"},
		others: []string{"github.com/jedib0t/go-pretty"},
		reason: "tools of the lab share package lab, and do not depend on each other",
	},
	"vigil/internal/lab/report": {
		others: []string{"github.com/jedib0t/go-pretty"},
		reason: "it writes tables and drawings, whatever they contain",
	},
	"vigil/internal/move": {
		ours:   []string{"vigil/internal/client/jsapi", "vigil/internal/subject", "vigil/publisher"},
		reason: "a move uses only the JetStream API, and does not depend on the broker",
	},
	"vigil/internal/nkey": {reason: "it only encodes and decodes keys"},
	"vigil/internal/renamemodule": {
		others: []string{"golang.org/x/mod/module"},
		reason: "it copies files, and does not depend on their content",
	},
	"vigil/internal/subject": {reason: "it only parses and matches subjects"},
	"vigil/internal/testbroker/control": {
		ours:   []string{"vigil/internal/testbroker/faultproxy"},
		reason: "it makes faults for any broker",
	},
	"vigil/internal/testbroker/embedded": {
		ours:   []string{"vigil/broker", "vigil/internal/testbroker/faultproxy", "vigil/internal/testenv/pki"},
		reason: "it combines the broker, the proxy and certificates, which do not depend on each other",
	},
	"vigil/internal/testbroker/faultproxy": {
		ours:   []string{"vigil/internal/subject", "vigil/internal/testbroker/memnet", "vigil/internal/wire"},
		others: []string{"golang.org/x/sys"},
		reason: "the proxy depends on the protocol, and works with any broker; x/sys is for socket filters",
	},
	"vigil/internal/testbroker/memnet": {reason: "it simulates a network, whatever protocol uses it"},
	"vigil/internal/testenv": {
		others: []string{"go.uber.org/goleak"},
		reason: "only tests import it",
	},
	"vigil/internal/testenv/compat": {
		ours:   []string{"vigil/internal/cli"},
		others: []string{"github.com/spf13/cobra", "github.com/spf13/pflag"},
		reason: "it lists the commands of both programs for their tests, and does not depend on the programs",
	},
	"vigil/internal/testenv/natsserver": {
		ours:   []string{"vigil/internal/testenv"},
		others: []string{"github.com/nats-io/nats-server"},
		reason: "only tests import it",
	},
	"vigil/internal/testenv/pki": {reason: "it only makes certificates"},
	"vigil/internal/wire":        {reason: "the broker and the clients share the parser, so it depends on neither"},
	"vigil/publisher": {
		ours: []string{
			"vigil/auth", "vigil/connection", "vigil/heartbeat", "vigil/internal/client", "vigil/internal/client/clienterr",
			"vigil/internal/client/jsapi", "vigil/internal/subject", "vigil/internal/wire",
		},
		others: []string{"github.com/google/uuid"},
		reason: "clients do not depend on the broker, and the publisher does not depend on the subscriber; uuid is for message IDs",
	},
	"vigil/subscriber": {
		ours: []string{
			"vigil/auth", "vigil/connection", "vigil/heartbeat", "vigil/internal/client", "vigil/internal/client/clienterr",
			"vigil/internal/client/jsapi", "vigil/internal/subject", "vigil/internal/wire", "vigil/publisher",
		},
		reason: "clients do not depend on the broker",
	},
}

// The rules for imports keep the parts of the project independent of each other, see ARCHITECTURE.md.
func TestImports(t *testing.T) {
	all := list(t, "./...")
	for path := range allowed {
		if _, ok := all[path]; !ok {
			t.Errorf("%s has a rule, but does not exist", path)
		}
	}
	for path, p := range all {
		if len(p.GoFiles) == 0 {
			continue // tests only
		}
		rule, ok := allowed[path]
		if !ok {
			t.Errorf("%s has no rule: add it to allowed, with what it may import and why", path)
			continue
		}
		for _, imported := range p.Imports {
			switch {
			case isStandard(imported):
			case isOurs(imported):
				if !slices.Contains(rule.ours, imported) {
					t.Errorf("%s imports %s, and may not: %s", path, imported, rule.reason)
				}
			case !slices.ContainsFunc(rule.others, func(prefix string) bool { return strings.HasPrefix(imported, prefix) }):
				t.Errorf("%s imports %s, and may not: %s", path, imported, rule.reason)
			}
		}
	}
}

// pure has the files, or all files of a package, that only make decisions. Add new ones here.
var pure = []string{
	"heartbeat/*.go", "heartbeat/research/*.go", "heartbeat/udp/limiter.go", "heartbeat/udp/packet.go", "internal/wire/*.go", "internal/subject/*.go",
	"broker/router.go", "broker/session.go", "broker/permissions.go", "broker/certificate.go",
	"broker/jetstream/ack.go", "broker/jetstream/api*.go", "broker/jetstream/consumer*.go", "broker/jetstream/duplicates.go",
	"broker/jetstream/engine.go", "broker/jetstream/consumerstate.go", "broker/jetstream/publish.go", "broker/jetstream/pull.go",
	"broker/jetstream/ttl.go", "broker/jetstream/duetimes.go", "broker/jetstream/schedule.go", "broker/jetstream/transform.go", "broker/jetstream/counter.go",
	"broker/jetstream/batch*.go", "broker/jetstream/fastbatch.go", "broker/jetstream/headers.go", "broker/jetstream/publishcheck.go", "broker/jetstream/lifecycle.go",
	"broker/jetstream/push.go", "broker/jetstream/source*.go", "broker/jetstream/usage.go", "broker/jetstream/stream*.go", "broker/jetstream/timers.go",
	"internal/testbroker/faultproxy/activefaults.go", "internal/testbroker/faultproxy/lostconn.go", "internal/testbroker/faultproxy/dataqueue.go", "internal/testbroker/faultproxy/tap.go", "internal/testbroker/faultproxy/messages.go",
	"internal/lab/detectorsim/congestion.go", "internal/lab/detectorsim/datagram.go", "internal/lab/detectorsim/detector.go", "internal/lab/detectorsim/distribution.go", "internal/lab/detectorsim/episodes.go",
	"internal/lab/detectorsim/flow.go", "internal/lab/detectorsim/frontier.go", "internal/lab/detectorsim/measure.go", "internal/lab/detectorsim/model.go", "internal/lab/detectorsim/network.go",
	"internal/lab/detectorsim/stream.go", "internal/lab/detectorsim/simulation.go",
	"connection/cause.go", "connection/event.go", "connection/message.go", "connection/report.go", "connection/status.go", "connection/tcp.go",
	"internal/client/plan.go", "internal/client/linepolicy.go", "internal/client/protection.go", "internal/client/backoff.go", "internal/client/eventfilter/*.go", "internal/client/merge/*.go", "health/check.go", "health/metrics.go", "internal/client/liveness/check.go", "internal/client/liveness/replacement.go", "internal/client/liveness/pongs.go",
	"subscriber/readpause.go", "subscriber/dedup.go", "subscriber/options.go", "subscriber/cursor.go", "subscriber/replay_options.go", "internal/client/jsapi/*.go",
	"publisher/msgtracker.go",
	"internal/move/compare.go", "internal/move/consumer.go", "internal/move/phase.go", "internal/move/stream.go",
	"internal/lab/fault/impairment.go", "internal/lab/fault/delayqueue.go",
	"broker/internal/store/chunk.go", "broker/internal/store/codec.go", "broker/internal/store/compact.go", "broker/internal/store/consumer.go",
	"broker/internal/store/message.go", "broker/internal/store/stream.go",
	"subscriber/replay_start.go", "subscriber/replay_errors.go",
	"internal/doctor/diagnose.go", "internal/doctor/similar.go", "internal/doctor/overview.go", "internal/doctor/rates.go",
	"internal/doctor/absence.go", "internal/doctor/clientstate.go", "internal/doctor/consumers.go", "internal/doctor/disconnects.go",
	"internal/doctor/permissions.go", "internal/doctor/probe.go", "internal/doctor/streams.go", "internal/doctor/subscribers.go",
	"internal/doctor/targets.go", "internal/doctor/trace.go",
	"internal/doctor/report.go", "internal/doctor/snapshot.go", "internal/doctor/socket.go", "internal/doctor/text.go",
	"internal/lab/bench/flow.go", "internal/lab/bench/histogram.go", "internal/lab/bench/message.go", "internal/lab/bench/numbercheck.go", "internal/lab/bench/ackcounter.go",
	"internal/lab/bench/statistics.go", "internal/lab/bench/checker.go",
}

// impure has packages that such files must not import.
var impure = []string{"context", "io", "log", "log/slog", "net", "os", "sync", "sync/atomic", "syscall"}

// Files that make decisions get the time from their callers. They do no I/O, and have no locks, goroutines, channels or
// clocks.
func TestPure(t *testing.T) {
	for _, pattern := range pure {
		files, err := filepath.Glob(pattern)
		if err != nil || len(files) == 0 {
			t.Errorf("%s: no such file (%v)", pattern, err)
		}
		for _, name := range files {
			if !strings.HasSuffix(name, "_test.go") {
				checkPure(t, name)
			}
		}
	}
}

func checkPure(t *testing.T, name string) {
	t.Helper()
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, spec := range file.Imports {
		if path := strings.Trim(spec.Path.Value, `"`); slices.Contains(impure, path) {
			t.Errorf("%s imports %s: files in pure have no network, locks or logs", fset.Position(spec.Pos()), path)
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt, *ast.SelectStmt, *ast.ChanType:
			t.Errorf("%s: files in pure have no goroutines or channels", fset.Position(n.Pos()))
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok && x.Name == "time" && slices.Contains(clocks, n.Sel.Name) {
				t.Errorf("%s: files in pure get the time from their callers: time.%s", fset.Position(n.Pos()), n.Sel.Name)
			}
		}
		return true
	})
}

// clocks has the functions of package time that read a clock or wait.
var clocks = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTicker", "NewTimer"}

// Users install vigil. It must not link nats-server, which is ten times as large.
func TestLeanProgram(t *testing.T) {
	for _, dep := range list(t, "./cmd/vigil")["vigil/cmd/vigil"].Deps {
		if strings.HasPrefix(dep, "github.com/nats-io/nats") {
			t.Errorf("vigil/cmd/vigil links %s", dep)
		}
	}
}

// A program that embeds the broker without logins, TLS or WebSockets links nothing for them. The broker may use all
// packages that net/http uses, since that serves the monitoring.
func TestEmbeddedBroker(t *testing.T) {
	allowed := []string{"container/heap", "encoding", "encoding/base32", "encoding/json", "hash/fnv", "hash/maphash",
		"log/slog", "log/slog/internal", "log/slog/internal/buffer", "runtime/debug",
		"embed", "text/tabwriter"} // for the monitoring page, and for package doctor
	all := list(t, "-deps", "./broker")
	served := all["net/http"].Deps
	for _, dep := range all["vigil/broker"].Deps {
		own := dep == "vigil/heartbeat" || strings.HasPrefix(dep, "vigil/internal/") || strings.HasPrefix(dep, "vigil/broker/internal/")
		if !own && dep != "net/http" && !slices.Contains(served, dep) && !slices.Contains(allowed, dep) {
			t.Errorf("vigil/broker links %s", dep)
		}
	}
}
