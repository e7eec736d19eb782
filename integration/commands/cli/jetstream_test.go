//go:build slow

package cli_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv/natsclient"
)

// Stored messages are still there after a restart, with long and with short flags.
func TestBrokerKeepsStreams(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for i, args := range [][]string{{"--jetstream", "--store_dir", dir}, {"-js", "-sd", dir}} {
		r := runBroker(t, append(args, "-p", "-1")...)
		js := streamsOf(t, r.url)
		stream, err := js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
		if err != nil {
			t.Fatal(err)
		}
		if ack, err := js.Publish(t.Context(), "orders.new", nil); err != nil || ack.Sequence != uint64(i+1) {
			t.Errorf("%v: acknowledged as %+v: %v", args, ack, err)
		}
		if info, err := stream.Info(t.Context()); err != nil || info.State.Msgs != uint64(i+1) {
			t.Errorf("%v: the stream has %+v: %v", args, info, err)
		}
		js.Conn().Close()
		if err := r.cmd.Process.Signal(stopSignals[0]); err != nil {
			t.Fatal(err)
		}
		r.wantStopped(t, "vigil: JetStream is on: found "+[]string{"0 streams", "1 stream"}[i]+" in "+dir+"\n")
	}
	js := streamsOf(t, runBroker(t, "-p", "-1").url)
	defer js.Conn().Close()
	if _, err := js.AccountInfo(t.Context()); err != jetstream.ErrJetStreamNotEnabled {
		t.Errorf("without the flag: %v", err)
	}
}

func streamsOf(t *testing.T, url string, options ...nats.Option) jetstream.JetStream {
	t.Helper()
	nc, err := natsclient.Connect(url, options...)
	if err != nil {
		t.Fatal(err)
	}
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(patience))
	if err != nil {
		t.Fatal(err)
	}
	return js
}

// The broker reports a damaged store also without --log.
func TestBrokerReportsDamage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := runBroker(t, "-js", "-sd", dir, "-p", "-1")
	js := streamsOf(t, r.url)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS"}); err != nil {
		t.Fatal(err)
	}
	if _, err := js.Publish(t.Context(), "ORDERS", nil); err != nil {
		t.Fatal(err)
	}
	js.Conn().Close()
	if err := r.cmd.Process.Signal(stopSignals[0]); err != nil {
		t.Fatal(err)
	}
	r.wantStopped(t, "vigil: JetStream is on: found 0 streams in "+dir+"\n")
	journals, err := filepath.Glob(filepath.Join(dir, "vigil-store", "journal", "0*"))
	if err != nil || len(journals) != 1 {
		t.Fatalf("journals %v: %v", journals, err)
	}
	journal := []byte(read(t, journals[0]))
	journal[20] ^= 1 // damages the frame with which a stop ends the journal
	if err := os.WriteFile(journals[0], journal, 0o600); err != nil {
		t.Fatal(err)
	}
	r = runBroker(t, "-js", "-sd", dir, "-p", "-1")
	r.errors.awaitText(t, "damage in the store")
}

// With accounts in the configuration file, only accounts with jetstream have streams, even if a flag
// turned JetStream on.
func TestStreamsOfAccounts(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "nats.conf")
	text := "accounts { A { jetstream: enabled, users: [{user: a, password: secret}] }, B { users: [{user: b, password: secret}] } }"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	r := runBroker(t, "-js", "-sd", t.TempDir(), "-p", "-1", "-c", file)
	for user, want := range map[string]error{"a": nil, "b": jetstream.ErrJetStreamNotEnabledForAccount} {
		js := streamsOf(t, r.url, nats.UserInfo(user, "secret"))
		if _, err := js.AccountInfo(t.Context()); err != want {
			t.Errorf("%s: %v, want %v", user, err, want)
		}
		js.Conn().Close()
	}
}
