package conformance

import (
	"cmp"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"vigil/broker"
	"vigil/broker/conf"
	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the heap is small, so collections would take much of the CPU time
	testenv.SideBySide(8)
	os.Exit(testenv.Run(m, testenv.ObjectStoreLeak...))
}

// withLongLogins replaces the default timeouts for logins and TLS handshakes. A busy machine can
// miss their 2 s.
func withLongLogins(cfg broker.Config) broker.Config {
	if cfg.TLS != nil && cfg.TLS.Timeout == 0 {
		own := *cfg.TLS
		own.Timeout = patience
		cfg.TLS = &own
	}
	if len(cfg.Users) > 0 || cfg.Login != nil {
		cfg.AuthTimeout = cmp.Or(cfg.AuthTimeout, patience)
	}
	return cfg
}

// configOf returns the configuration for the text of a nats.conf.
func configOf(t testing.TB, text string) broker.Config {
	t.Helper()
	path := filepath.Join(t.TempDir(), "nats.conf")
	testenv.Must(t, os.WriteFile(path, []byte(text), 0o600))
	file, err := conf.Read(path)
	testenv.Must(t, err)
	file.Broker.Host, file.Broker.Port = "127.0.0.1", broker.RandomPort
	file.Broker.HandshakeTimeout = patience // a nats.conf cannot set it
	return withLongLogins(file.Broker)
}
