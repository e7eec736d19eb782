//go:build slow

package access

import (
	"context"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/broker/conf"
	"vigil/broker/jetstream"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsserver"
)

type serverKind struct {
	// start runs a server with a configuration file until the test ends. reload applies that file again.
	start func(t *testing.T, path string) (reload func() error)
	// mustResubscribe is set if a renewed activation has no effect on existing subscriptions.
	mustResubscribe bool
}

var (
	vigilBroker = serverKind{start: startBroker}
	natsServer  = serverKind{start: startNATSServer, mustResubscribe: true}
)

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
