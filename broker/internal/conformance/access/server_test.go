//go:build slow

package access

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/broker/conf"
	"vigil/broker/jetstream"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

type serverKind struct {
	// start runs a server with a configuration file until the test ends. reload applies that file again.
	start func(t *testing.T, path string) (reload func() error)
	// mustResubscribe is set if existing subscriptions do not recover when an invalid import becomes valid. An import
	// is invalid after its activation has expired, or if the exporter needs a token before the importer has one.
	mustResubscribe bool
}

var (
	vigilBroker = serverKind{start: startBroker}
	natsServer  = serverKind{start: startNATSServer, mustResubscribe: true}
)

// run starts a server with the first version of a setup. apply changes to another one, by a reload or a push.
func (k serverKind) run(t *testing.T, s *setup) (url string, apply func(version) error) {
	dir := t.TempDir()
	path, address := filepath.Join(dir, "nats.conf"), fmt.Sprint("127.0.0.1:", testenv.Port(t))
	head := fmt.Sprintf("listen: %q\nping_interval: \"2m\"\nauthorization { timeout: 120 }\n"+
		"jetstream { store_dir: %q, max_mem: 64MB, max_file: 64MB, domain: %q }\n", address, dir, s.Domain)
	switch {
	case s.Push:
		head += fmt.Sprintf("resolver { type: full, dir: %q }\n", t.TempDir())
	case s.Login == byJWT:
		head += "resolver: MEMORY\n"
	}
	write := func(v version) error { return os.WriteFile(path, []byte(head+v.text), 0o600) }
	first := s.before
	if s.ByReload {
		first = s.withoutExpiry
	}
	testenv.Must(t, write(first))
	reload := k.start(t, path)
	url = "nats://" + address
	if s.Push {
		return url, connect(t, url, s.logins["admin"]).push
	}
	return url, func(v version) error {
		if err := write(v); err != nil {
			return err
		}
		return reload()
	}
}

func (c *client) push(v version) error {
	for _, token := range v.jwts {
		reply, err := c.Request("$SYS.REQ.CLAIMS.UPDATE", []byte(token), testenv.Patience)
		if err != nil {
			return err
		}
		if bytes.Contains(reply.Data, []byte(`"error"`)) {
			return fmt.Errorf("push: %s", reply.Data)
		}
	}
	return nil
}

func startNATSServer(t *testing.T, path string) (reload func() error) {
	options, err := server.ProcessConfigFile(path)
	testenv.Must(t, err)
	options.NoSigs, options.NoLog = true, true
	s, err := server.NewServer(options) // natsserver.Start sets timeouts that a reload cannot change back
	testenv.Must(t, err)
	s.Start()
	t.Cleanup(func() { natsserver.Stop(s) })
	if !s.ReadyForConnections(testenv.Patience) {
		t.Fatal("nats-server does not start")
	}
	return s.Reload
}

func startBroker(t *testing.T, path string) (reload func() error) {
	file, err := readFile(path)
	testenv.Must(t, err)
	streams := jetstream.NewFor(*file.JetStream, file.StreamAccounts)
	file.Broker.Participants = append(file.Broker.Participants, streams)
	b, err := broker.Start(file.Broker)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, b.Shutdown(context.Background())) })
	return func() error {
		file, err := readFile(path)
		if err != nil {
			return err
		}
		if err := b.Reload(file.Broker); err != nil {
			return err
		}
		return jetstream.SetAccounts(streams, file.StreamAccounts)
	}
}

func readFile(path string) (*conf.File, error) {
	file, err := conf.Read(path)
	if err != nil {
		return nil, err
	}
	file.Broker.HandshakeTimeout = testenv.Patience // the file has no key for it
	return file, nil
}
