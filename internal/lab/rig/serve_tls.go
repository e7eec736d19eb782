package rig

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"strconv"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/lab/fault"
	"vigil/internal/testenv/natsserver"
)

// SecureBroker is the name of a nats-server that requires TLS. The files with its certificate and key follow, one a
// line.
const SecureBroker = "nats-server under TLS"

// SecureName is the name in the certificate.
const SecureName = "broker.test"

// serveSecurely runs the process of a SecureBroker until it is killed.
func serveSecurely(files []string, addr string) error {
	fault.ExitWithParent()
	cert, err := tls.LoadX509KeyPair(files[0], files[1])
	if err != nil {
		return err
	}
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		return err
	}
	if port == 0 {
		port = server.RANDOM_PORT
	}
	s, err := natsserver.Run(&server.Options{Host: host, Port: port,
		TLS: true, TLSConfig: &tls.Config{Certificates: []tls.Certificate{cert}}})
	if err != nil {
		return err
	}
	fmt.Fprintf(os.Stdout, "nats://%s\n", s.Addr())
	s.WaitForShutdown()
	return nil
}

// trustFile returns the TLS configuration for clients of a SecureBroker, from the file with its certificate.
func trustFile(cert string) (*tls.Config, error) {
	text, err := os.ReadFile(cert)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(text)
	return &tls.Config{RootCAs: pool, ServerName: SecureName}, nil
}
