//go:build slow

package noloss_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/pki"
)

// streamServer is vigil broker or nats-server with JetStream. Both read the same configuration file.
type streamServer struct {
	addr        string
	site        *fault.Site // nil on loopback
	command     fault.Command
	process     *fault.Process
	clientFlags []string
}

// newStreamServer starts a server with a name of the lab, such as "vigil-tls". mode is fault.PacketsDropped, for a host
// of its own, or rig.OnLoopback.
func newStreamServer(t *testing.T, name string, mode fault.Mode) *streamServer {
	dir := t.TempDir()
	save := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		testenv.Must(t, os.WriteFile(path, content, 0o600))
		return path
	}
	s := &streamServer{addr: fmt.Sprint("127.0.0.1:", testenv.Port(t))}
	if mode == fault.PacketsDropped {
		rig.NeedPackets(t)
		s.site = testenv.MustGet[*fault.Site](t)(fault.NewSite(mode))
		t.Cleanup(func() { testenv.Must(t, s.site.Close()) })
		s.addr = s.site.Addr()
	}
	s.clientFlags = []string{"--server", "nats://" + s.addr}
	config := fmt.Appendf(nil, "listen: %q\njetstream { store_dir: %q }\n", s.addr, filepath.Join(dir, "data"))
	name, hasTLS := lab.Plain(name)
	if hasTLS {
		ca, cert, key := issueCertificate(t, s.addr)
		config = fmt.Appendf(config, "tls { cert_file: %q, key_file: %q, timeout: %v }\n",
			save("cert.pem", cert), save("key.pem", key), testenv.Patience.Seconds())
		s.clientFlags = []string{"--server", "tls://" + s.addr, "--tlsca", save("ca.pem", ca)}
	}
	file := save("server.conf", config)
	s.command = fault.Command{Args: []string{lab.NATSServer, file}}
	if name == lab.Vigil {
		s.command = fault.Command{Path: commands.Path(t, "vigil"), Args: []string{"broker", "-c", file}}
	}
	s.start(t)
	return s
}

// issueCertificate returns the PEM files for a server at addr.
func issueCertificate(t *testing.T, addr string) (ca, cert, key []byte) {
	host, _, err := net.SplitHostPort(addr)
	testenv.Must(t, err)
	authority, err := pki.NewCA()
	testenv.Must(t, err)
	issued, err := authority.Issue(host)
	testenv.Must(t, err)
	cert, key, err = pki.PEM(issued)
	testenv.Must(t, err)
	return pki.CertificatePEM(authority.Cert.Raw), cert, key
}

func (s *streamServer) start(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	start := fault.StartProcess
	if s.site != nil {
		start = s.site.Start
	}
	s.process = testenv.MustGet[*fault.Process](t)(start(ctx, s.command))
	t.Cleanup(s.process.Kill)
}

// vigil starts a command as a client of this server. Spaces separate the arguments.
func (s *streamServer) vigil(t *testing.T, stdin io.Reader, args string) *rig.Program {
	t.Helper()
	return rig.StartProgram(t, stdin, "vigil", append(strings.Fields(args), s.clientFlags...)...)
}

// runNATSServer runs nats-server with the configuration file args[0], until the process is killed.
func runNATSServer(args []string) error {
	fault.ExitWithParent()
	options, err := server.ProcessConfigFile(args[0])
	if err != nil {
		return err
	}
	s, err := natsserver.Run(options)
	if err != nil {
		return err
	}
	fmt.Println(s.ClientURL())
	s.WaitForShutdown()
	return nil
}
