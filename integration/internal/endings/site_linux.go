package endings

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// network creates and deletes hosts concurrently. fault.NewSite would do that for one host at a time.
type network struct {
	sw          *fault.Switch
	freeNumbers chan int
}

func newNetwork(t *testing.T) network {
	const firstHost, lastHost = 128, 254 // the sites of other tests take the lowest numbers
	// A process has only one switch. This site keeps it open.
	neighbour, err := fault.NewSite(fault.PacketsDropped)
	testenv.NeedHosts(t, err)
	t.Cleanup(func() { testenv.Must(t, neighbour.Close()) })
	host := testenv.MustGet[*fault.Host](t)(neighbour.Host())
	n := network{host.Switch(), make(chan int, lastHost)}
	for number := firstHost; number <= lastHost; number++ {
		n.freeNumbers <- number
	}
	return n
}

func (n network) newHost(t *testing.T) *fault.Host {
	number := testenv.Await(t, "a free address", n.freeNumbers)
	host := testenv.MustGet[*fault.Host](t)(n.sw.NewHost(number))
	t.Cleanup(func() {
		testenv.Must(t, host.Close())
		n.freeNumbers <- number
	})
	return host
}

// site controls the server of one run, and its host.
type site struct {
	t         *testing.T
	host      *fault.Host
	url       string
	clientTLS *tls.Config // nil without TLS
	journal   string
	command   fault.Command

	process *fault.Process
	endedBy action // empty while the server runs
}

const serverPort = 4222

func (n network) newSite(t *testing.T, p program, kind serverKind) *site {
	host := n.newHost(t)
	testenv.NeedHosts(t, host.Impair(fault.Both, fault.Impairment{Delay: p.roundTrip / 2}))
	addr := fmt.Sprint(host.Addr(), ":", serverPort)
	s := &site{t: t, host: host, url: "nats://" + addr, journal: filepath.Join(t.TempDir(), "journal")}
	s.command = fault.Command{Host: host, Args: []string{serveCommand, string(kind), addr, s.journal}}
	if p.hasTLS {
		ca := pki.New(t)
		cert, key := ca.Write(ca.Issue(host.Addr().String()))
		s.command.Args = append(s.command.Args, cert, key)
		s.clientTLS = ca.Client()
	}
	s.start()
	return s
}

func (s *site) isUp() bool { return s.endedBy == "" }

func (s *site) start() {
	s.process = testenv.MustGet[*fault.Process](s.t)(fault.StartProcess(s.t.Context(), s.command))
	s.endedBy = ""
}

// stop returns when the server has closed its side of each connection. It may still read.
func (s *site) stop() {
	s.endedBy = stop
	s.signal(stopSignal)
	testenv.Eventually(s.t, "the server's FINs", func() bool {
		const established = " 01 "
		sockets, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/tcp", s.process.PID()))
		return err != nil || !strings.Contains(string(sockets), established)
	})
}

func (s *site) kill() {
	s.endedBy = kill
	s.signal(killSignal)
	s.awaitExit()
}

func (s *site) crash() {
	testenv.Must(s.t, s.host.Drop(fault.Both))
	s.kill()
	s.endedBy = crash
}

// restart lets no client connect before the witness has subscribed.
func (s *site) restart() {
	s.awaitExit()
	s.rebootIfCrashed()
	testenv.Must(s.t, s.host.DropFlags(fault.FromHost, fault.SYN))
	s.start()
	testenv.Must(s.t, s.host.Heal())
}

func (s *site) rebootIfCrashed() {
	if s.endedBy == crash {
		testenv.Must(s.t, s.host.Reboot())
	}
}

// finish waits until no more messages can arrive.
func (s *site) finish() {
	if s.isUp() {
		s.signal(finishSignal)
	}
	s.awaitExit()
}

func (s *site) signal(signal unix.Signal) { testenv.Must(s.t, unix.Kill(s.process.PID(), signal)) }

func (s *site) awaitExit() {
	testenv.Await(s.t, "the server's exit", s.process.Done())
	if err := s.process.Err(); err != nil {
		s.t.Fatalf("the server has failed: %v: %s", err, s.process.LastWords())
	}
}

// arrivals returns how often each message has reached the server so far.
func (s *site) arrivals() map[int]int {
	counts := map[int]int{}
	journal := testenv.MustGet[[]byte](s.t)(os.ReadFile(s.journal))
	for line := range strings.Lines(string(journal)) {
		counts[numberOf([]byte(line))]++
	}
	return counts
}
