package endings

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/signal"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"golang.org/x/sys/unix"

	"vigil/broker"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
)

const serveCommand = "endings-server"

type serverKind string

const (
	vigilBroker serverKind = "broker"
	natsServer  serverKind = "nats-server"
)

// These signals end the server's process.
const (
	stopSignal   = unix.SIGTERM
	killSignal   = unix.SIGUSR1 // SIGKILL could end the witness before it has written all confirmed messages
	finishSignal = unix.SIGUSR2 // the server first reads each connection to its end
)

type runningServer interface {
	nats.InProcessConnProvider
	NumClients() int
}

// serve is the server's process. Its arguments are the kind, the address, the journal, and for TLS a certificate and a key.
func serve(args []string) error {
	fault.ExitWithParent()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, stopSignal, killSignal, finishSignal)
	kind, addr, journal, tlsFiles := serverKind(args[0]), netip.MustParseAddrPort(args[1]), args[2], args[3:]
	var config *tls.Config
	if len(tlsFiles) > 0 {
		cert, err := tls.LoadX509KeyPair(tlsFiles[0], tlsFiles[1])
		if err != nil {
			return err
		}
		config = &tls.Config{Certificates: []tls.Certificate{cert}}
	}
	s, shutdown, err := startServer(kind, addr, config)
	if err != nil {
		return err
	}
	awaitJournal, err := startWitness(s, journal)
	if err != nil {
		return err
	}
	fmt.Printf("nats://%s\n", addr)

	switch <-signals {
	case stopSignal:
		err = awaitJournal()
		shutdown()
		return err
	case killSignal:
		err = closeSockets()
	case finishSignal:
		if !testenv.Poll(func() bool { return s.NumClients() == 1 }) {
			err = errors.New("a connection has outlived the program")
		}
	}
	return errors.Join(err, awaitJournal())
}

func startServer(kind serverKind, addr netip.AddrPort, config *tls.Config) (s runningServer, shutdown func(), err error) {
	host, port := addr.Addr().String(), int(addr.Port())
	if kind == natsServer {
		ns, err := natsserver.Run(&server.Options{Host: host, Port: port, TLSConfig: config, NoSystemAccount: true})
		return ns, func() { natsserver.Stop(ns) }, err
	}
	cfg := broker.Config{Host: host, Port: port}
	if config != nil {
		cfg.TLS = &broker.TLS{Config: config, Timeout: testenv.Patience}
	}
	b, err := broker.Start(cfg)
	return b, func() { _ = b.Shutdown(context.Background()) }, err
}

// startWitness returns a function that waits until the journal has all messages that the server has routed.
func startWitness(s runningServer, path string) (awaitJournal func() error, err error) {
	journal, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	nc, err := natsclient.Connect("", nats.InProcessServer(s), nats.NoReconnect())
	if err != nil {
		return nil, err
	}
	_, err = nc.Subscribe(allSubjects, func(m *nats.Msg) {
		fmt.Fprintln(journal, numberOf(m.Data))
		if m.Subject == requestSubject {
			_ = m.Respond(nil) // fails only in a stop
		}
	})
	if err != nil {
		return nil, err
	}
	awaitJournal = func() error {
		if err := nc.FlushTimeout(testenv.Patience); err != nil {
			return err
		}
		written := make(chan struct{})
		if err := nc.Barrier(func() { close(written) }); err != nil {
			return err
		}
		<-written
		return nil
	}
	return awaitJournal, awaitJournal()
}

// closeSockets closes the sockets of this process, as the kernel does after SIGKILL. It replaces their descriptors, because
// the server still uses those.
func closeSockets() error {
	const maxDescriptors = 128 // the server has only a few clients
	null, err := unix.Open(os.DevNull, unix.O_RDWR, 0)
	if err != nil {
		return err
	}
	for fd := range maxDescriptors {
		if _, notSocket := unix.Getsockname(fd); notSocket == nil {
			err = errors.Join(err, unix.Dup2(null, fd))
		}
	}
	return err
}
