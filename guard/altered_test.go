package guard_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/brokertest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
)

const natsModule = "github.com/nats-io/nats.go"

// alterationEnv selects one alteration in the copy of nats.go, so that one build serves for all.
const alterationEnv = "VIGIL_TEST_ALTERATION"

// deletedConsumer is a value of alterationEnv that alters nothing, and selects printReaderReports.
const deletedConsumer = "a consumer is deleted"

// alterations change the behaviour of nats.go, but no name and no type. Each adds code at the start of a function
// or another block.
var alterations = map[string]struct{ block, code, wantReason string }{
	"none": {"Conn) Flush(", "", connection.ErrNoCluster.Error()},
	// Supported releases differ in this size, too. A Queue removes only the bytes that it has added, so it needs no fallback.
	"pBytes includes an overhead": {"Msg) pendingSize(", "return len(m.Data) + 64", connection.ErrNoCluster.Error()},

	"barrier passes at once":   {"Conn) Barrier(", "f(); return nil", "Barrier does not"},
	"barrier has its own list": {"Conn) Barrier(", "return nil", "Barrier does not"},
	"barrier blocks":           {"Conn) Barrier(", "select {}", "does not end"},

	"drain ignores pMsgs":     {"Conn) checkDrained(", "nc.Flush(); sub.Unsubscribe(); nc.removeSub(sub); return", "Drain does not"},
	"drain awaits a callback": {"Conn) checkDrained(", "return", "Drain does not"},
	"drain closes at once":    {"Conn) drainConnection(", "nc.Close(); return", "Drain does not"},

	"respond needs an open subscription": {"Msg) Respond(", "if !m.Sub.IsValid() { return ErrBadSubscription }", "Respond does not"},
	"respond remembers its connection":   {"Msg) Respond(", "if firstConn == nil { firstConn = m.Sub.conn }; return firstConn.Publish(m.Reply, data)", "Respond does not"},
	"respond needs another field":        {"Msg) Respond(", "m.Sub.pCond.Signal()", "panics"},

	"pMsgs falls before the callback": {"delivered <= max) ", "s.mu.Lock(); s.pMsgs--; s.mu.Unlock(); mcb(m); s.mu.Lock(); s.pMsgs++; s.mu.Unlock(); continue", "Pending does not"},

	"pBytes has another unit":   {"Subscription) Pending(", "return s.pMsgs, 8 * s.pBytes, nil", "Pending does not"},
	"dropped has another count": {"Subscription) Dropped(", "return 0, nil", "Dropped does not"},
	"IDs have another count":    {"Conn) SubscribeSync(", "nc.ssid = 100", "subscription IDs"},
	"violations are not kept":   {"Conn) processTransientError(", "return", "permission violation"},
}

// Subscribe falls back with a copy of nats.go whose behaviour or fields have changed, and gives the reason.
func TestAlteredNATSGo(t *testing.T) {
	if os.Getenv(alterationEnv) == deletedConsumer {
		printReaderReports(t)
		return
	}
	if os.Getenv(alterationEnv) != "" {
		printProtectionErr(t)
		return
	}
	testenv.NeedLong(t)
	program := buildWithAlteredNATS(t, func(source string) string {
		for name, a := range alterations {
			before, after, found := strings.Cut(source, a.block)
			if !found {
				t.Fatalf("nats.go %s has no %q", nats.Version, a.block)
			}
			added := fmt.Sprintf("{\nif os.Getenv(%q) == %q { %s }\n", alterationEnv, name, a.code)
			source = before + a.block + strings.Replace(after, "{\n", added, 1)
		}
		return source + "\nvar firstConn *Conn\n"
	})
	for name, a := range alterations {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			expectReason(t, program, name, a.wantReason)
		})
	}
	t.Run("a field is renamed", func(t *testing.T) {
		program := buildWithAlteredNATS(t, strings.NewReplacer("permissionsErr", "denied").Replace)
		expectReason(t, program, "none", "have changed: permissionsErr")
	})
	t.Run("filters is renamed: the guard only loses this feature", func(t *testing.T) {
		program := buildWithAlteredNATS(t, strings.NewReplacer("nc.filters", "nc.sieves", "\tfilters ", "\tsieves ").Replace)
		expectReason(t, program, "none", connection.ErrNoCluster.Error())
		expectReason(t, program, deletedConsumer, "reports of the reader: 0")
	})
}

// printProtectionErr runs with the altered nats.go. It exits, because that may have blocked a goroutine for good.
func printProtectionErr(t *testing.T) {
	nc, _ := connectWith(t, brokertest.Start(t).URL(), guard.Config{Heartbeat: never})
	messages := make(chan *nats.Msg, 1)
	testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(nc, "orders", func(m *nats.Msg) { messages <- m }))
	testenv.Must(t, nc.Publish("orders", nil))
	testenv.Await(t, "the message", messages)
	testenv.Eventually(t, "a reason", func() bool { return guard.Status(nc).ProtectionErr != nil })
	fmt.Println(guard.Status(nc).ProtectionErr)
	os.Exit(0)
}

// printReaderReports runs with the altered nats.go. The reader must work until its consumer is deleted.
func printReaderReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startReaderScene(t, brokertest.Config{})
		s.consume(s.addConsumer(jetstream.ConsumerConfig{Durable: "billing"}))
		s.expectDelivery()
		testenv.Must(t, s.operator.DeleteConsumer(t.Context(), "ORDERS", "billing"))
		time.Sleep(reportTime)
		fmt.Println("reports of the reader:", s.events.count(connection.EventStalled))
	})
}

func expectReason(t *testing.T, program, alteration, want string) {
	cmd := exec.CommandContext(t.Context(), program, "-test.run=^TestAlteredNATSGo$")
	cmd.Env = append(os.Environ(), alterationEnv+"="+alteration)
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), want) {
		t.Errorf("want a reason with %q: %v\n%s", want, err, out)
	}
}

// buildWithAlteredNATS builds the tests of this package with a temporary copy of nats.go, and returns the program.
func buildWithAlteredNATS(t *testing.T, alter func(source string) string) string {
	original := strings.TrimSpace(mustGo(t, "list", "-m", "-f", "{{.Dir}}", natsModule))
	dir := t.TempDir()
	testenv.Must(t, os.CopyFS(dir, os.DirFS(original)))
	file := filepath.Join(dir, "nats.go")
	source := testenv.MustGet[[]byte](t)(os.ReadFile(file))
	testenv.Must(t, os.WriteFile(file, []byte(alter(string(source))), 0o600))
	program := filepath.Join(dir, "guard.test")
	mustGo(t, "test", "-tags=slow", "-c", "-vet=off", "-mod=mod", "-modfile="+replaceNATS(t, dir), "-o", program, "./guard")
	return program
}

// replaceNATS returns a copy of go.mod with another nats.go. A replacement also works if nats-server requires a newer one.
func replaceNATS(t *testing.T, replacement string) (modFile string) {
	dir := t.TempDir()
	for _, name := range []string{"go.mod", "go.sum"} {
		text := testenv.MustGet[[]byte](t)(os.ReadFile(filepath.Join("..", name)))
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	modFile = filepath.Join(dir, "go.mod")
	mustGo(t, "mod", "edit", "-replace="+natsModule+"="+replacement, modFile)
	return modFile
}

// runGo runs the go command in the module's directory. It clears VIGIL_TEST, so no long test runs.
func runGo(t *testing.T, args ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir = ".."
	cmd.Env = append(os.Environ(), testenv.Env+"=")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func mustGo(t *testing.T, args ...string) string {
	t.Helper()
	out, err := runGo(t, args...)
	if err != nil {
		t.Fatalf("go %s: %v:\n%s", args[0], err, out)
	}
	return out
}
