//go:build slow

package conformance

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"

	stock "github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/internal/testenv"
)

// TestLogins plays the scripts in testdata/logins to nats-server and to Vigil, with the
// same nats.conf. Vigil must behave like nats-server.
func TestLogins(t *testing.T) {
	t.Parallel()
	for _, s := range scriptsOf(t, "testdata/logins/*.txt") {
		for _, how := range []style{byLine, coalesced} {
			if s.reloads && how != byLine {
				continue
			}
			t.Run(s.name+"/"+how.String(), func(t *testing.T) {
				t.Parallel()
				for _, start := range []func(testing.TB, string) *rival{startStockWith, startVigilWith, startPlainWith} {
					r := start(t, s.conf)
					t.Run(r.name, func(t *testing.T) { s.play(t, r, how) })
				}
			})
		}
	}
}

// startStockWith starts nats-server with the text of a nats.conf.
func startStockWith(t testing.TB, text string) *rival {
	t.Helper()
	o := stockOptions(t, text)
	o.Host, o.Port, o.NoLog, o.NoSigs = "127.0.0.1", stock.RANDOM_PORT, true, true
	srv, err := stock.NewServer(o)
	testenv.Must(t, err)
	srv.Start()
	t.Cleanup(func() {
		srv.Shutdown()
		srv.WaitForShutdown()
	})
	if !srv.ReadyForConnections(patience) {
		t.Fatal("nats-server does not start")
	}
	return &rival{name: "stock", addr: srv.Addr().String(), connected: srv.NumClients, reload: func(t testing.TB, text string) {
		t.Helper()
		next := stockOptions(t, text)
		next.Host, next.Port, next.NoLog, next.NoSigs = o.Host, o.Port, true, true
		testenv.Must(t, srv.ReloadOptions(next))
	}}
}

// startVigilWith starts Vigil with the text of a nats.conf.
func startVigilWith(t testing.TB, text string) *rival {
	t.Helper()
	return rivalOf(start(t, configOf(t, text)))
}

// startPlainWith is startVigilWith for clients with a transport.Plain.
func startPlainWith(t testing.TB, text string) *rival {
	t.Helper()
	cfg := configOf(t, text)
	cfg.Listener = plainListener{listenLocal(t), 0}
	return rivalOf(start(t, cfg))
}

func rivalOf(b *broker.Broker) *rival {
	return &rival{name: "vigil", addr: b.Addr().String(), connected: b.NumClients, reload: func(t testing.TB, text string) {
		t.Helper()
		testenv.Must(t, b.Reload(configOf(t, text)))
	}}
}

func stockOptions(t testing.TB, text string) *stock.Options {
	t.Helper()
	path := filepath.Join(t.TempDir(), "nats.conf") // nats-server 2.10 only reads files
	testenv.Must(t, os.WriteFile(path, []byte(text), 0o600))
	o := new(stock.Options)
	testenv.Must(t, o.ProcessConfigFile(path))
	o.ConfigFile = "" // a reload may not change it
	// A busy machine can miss the default of 2 s.
	o.AuthTimeout = cmp.Or(o.AuthTimeout, patience.Seconds())
	return o
}
