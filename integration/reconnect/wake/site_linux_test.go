//go:build slow

package wake_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"vigil/internal/lab/fault"
	"vigil/internal/lab/natsjs"
	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
	"vigil/internal/testkit/pki"
)

var (
	natsJSDir string
	natsJSErr error
)

func TestMain(m *testing.M) {
	// npm has no network after RunIsolated
	natsJSDir, natsJSErr = natsjs.Install(context.Background())
	os.Exit(fault.RunIsolated(func() int {
		defer commands.Remove()
		return testenv.Run(m, testenv.ObjectStoreLeak...)
	}))
}

// site is a host with vigil broker --wake_file.
type site struct {
	t      *testing.T
	host   *fault.Host
	addr   netip.AddrPort
	file   string
	caFile string // "" without TLS
	args   []string
	broker *fault.Process
}

type network struct{ hasIPv6, hasTLS bool }

func startSite(t *testing.T, n network, flags ...string) *site {
	testenv.NeedHosts(t, fault.IsolationError())
	place := testenv.MustGet[*fault.Site](t)(fault.NewSite(fault.PacketsDropped))
	s := &site{t: t, addr: netip.MustParseAddrPort(place.Addr()), file: filepath.Join(t.TempDir(), "clients")}
	t.Cleanup(func() { testenv.Must(t, place.Close()) })
	s.host = testenv.MustGet[*fault.Host](t)(place.Host())
	s.args = append([]string{"broker", "--addr", "0.0.0.0", "--wake_file", s.file}, flags...)
	if n.hasIPv6 {
		s.addIPv6()
	}
	if n.hasTLS {
		s.addTLS()
	}
	s.start()
	return s
}

func (s *site) addIPv6() {
	ip, err := s.host.AddIPv6()
	if errors.Is(err, errors.ErrUnsupported) {
		testenv.NeedHosts(s.t, err)
	}
	testenv.Must(s.t, err)
	s.addr = netip.AddrPortFrom(ip, s.addr.Port())
}

func (s *site) addTLS() {
	ca := pki.New(s.t)
	s.caFile = ca.WriteCA()
	// nats.js expects the name localhost if it dials an IP address.
	cert, key := ca.Write(ca.Issue(s.addr.Addr().String(), "localhost"))
	config := filepath.Join(s.t.TempDir(), "nats.conf")
	text := fmt.Appendf(nil, "tls { cert_file: %q, key_file: %q, timeout: 120 }", cert, key)
	testenv.Must(s.t, os.WriteFile(config, text, 0o600))
	s.args = append(s.args, "-c", config)
}

func (s *site) command() fault.Command {
	return fault.Command{Path: commands.Path(s.t, "vigil"), Args: s.args, Host: s.host}
}

func (s *site) start() {
	s.broker = testenv.MustGet[*fault.Process](s.t)(fault.StartProcess(s.t.Context(), s.command()))
}

// reboot is a power loss. It does not start the broker.
func (s *site) reboot() {
	testenv.Must(s.t, s.host.Reboot())
	if s.addr.Addr().Is6() {
		s.addIPv6()
	}
}

func (s *site) content() string {
	text, _ := os.ReadFile(s.file) // absent before the first write
	return string(text)
}

func (s *site) awaitPairs(n int) {
	s.t.Helper()
	testenv.Eventually(s.t, fmt.Sprint(n, " pairs in the file"), func() bool { return strings.Count(s.content(), "\n") == 1+n })
}

// startAndAwaitWrite starts the broker, and waits until it has replaced the file.
func (s *site) startAndAwaitWrite() {
	testenv.Must(s.t, os.Chmod(s.file, 0o400)) // marks the old file
	s.start()
	testenv.Eventually(s.t, "a new file", func() bool {
		return testenv.MustGet[os.FileInfo](s.t)(os.Stat(s.file)).Mode() == 0o600
	})
}

func (s *site) awaitLog(text string) {
	s.t.Helper()
	testenv.Eventually(s.t, text, func() bool { return strings.Contains(s.broker.LastWords(), text) })
}

// dials returns the kernel's count of connections that the host has begun.
func (s *site) dials() int {
	counters := string(testenv.MustGet[[]byte](s.t)(os.ReadFile(fmt.Sprintf("/proc/%d/net/snmp", s.broker.PID()))))
	const activeOpens = 5
	fields := strings.Fields(counters[strings.LastIndex(counters, "Tcp:"):])
	return testenv.MustGet[int](s.t)(strconv.Atoi(fields[activeOpens]))
}

func (s *site) wantNoDials() {
	s.t.Helper()
	if n := s.dials(); n > 0 {
		s.t.Errorf("the host has dialled %d times", n)
	}
}
