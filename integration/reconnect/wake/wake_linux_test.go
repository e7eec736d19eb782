//go:build slow

package wake_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

func TestNATSGoReceivesAgain(t *testing.T) { testReceivesAgain(t, (*site).startNATSGo) }

func TestNATSJSReceivesAgain(t *testing.T) {
	testReceivesAgain(t, (*site).startNATSJS)
}

func testReceivesAgain(t *testing.T, startSubscriber func(*site)) {
	t.Parallel()
	for name, n := range map[string]network{"IPv4": {}, "IPv6": {hasIPv6: true}, "TLS": {hasTLS: true}} {
		for _, crashes := range []int{1, 2} {
			t.Run(fmt.Sprintf("%s/%d crashes", name, crashes), func(t *testing.T) {
				t.Parallel()
				s := startSite(t, n)
				startSubscriber(s)
				s.awaitPairs(1)
				s.reboot()
				if crashes == 2 {
					testenv.Must(t, s.host.Drop(fault.FromHost)) // the prompts are lost
					s.startAndAwaitWrite()
					s.reboot()
				}
				s.start()
				s.awaitReply()
				s.awaitLog("prompted=1 silent=0")
			})
		}
	}
}

// The host's gateway does not answer at first, so the kernel ends the prompt with "no route to host".
func TestNetworkComesUpLate(t *testing.T) {
	t.Parallel()
	s := startSite(t, network{})
	conn := s.dial()
	s.awaitPairs(1)
	s.reboot()
	testenv.Must(t, s.host.Drop(fault.FromHost))
	s.start()

	ns := testenv.MustGet[netns.NsHandle](t)(netns.GetFromPid(s.broker.PID()))
	defer ns.Close()
	routes := testenv.MustGet[*netlink.Handle](t)(netlink.NewHandleAt(ns, syscall.NETLINK_ROUTE))
	defer routes.Close()
	client := conn.LocalAddr().(*net.TCPAddr).IP
	link := testenv.MustGet[[]netlink.Route](t)(routes.RouteGet(client))[0].LinkIndex
	broken := &netlink.Route{Dst: netlink.NewIPNet(client), Gw: net.IPv4(192, 0, 2, 1), LinkIndex: link}
	broken.SetFlag(netlink.FLAG_ONLINK)
	testenv.Must(t, routes.RouteAdd(broken))
	testenv.Must(t, s.host.Heal())
	testenv.Eventually(t, "a second attempt", func() bool { return s.dials() > 1 })

	testenv.Must(t, routes.RouteDel(broken))
	if _, err := io.ReadAll(conn); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the connection has ended with %v, want a reset", err)
	}
	s.awaitLog("prompted=1 silent=0")
}

func TestNoPromptAfterACleanStop(t *testing.T) {
	t.Parallel()
	s := startSite(t, network{})
	s.startNATSGo()
	s.awaitPairs(1)
	testenv.Must(t, s.broker.Terminate())
	testenv.Await(t, "the broker's end", s.broker.Done())
	s.awaitPairs(0)
	s.reboot()
	s.startAndAwaitWrite()
	s.wantNoDials()
}

func TestSecondBrokerLeavesLiveConnections(t *testing.T) {
	t.Parallel()
	s := startSite(t, network{})
	s.startNATSGo()
	s.awaitPairs(1)
	before := s.content()
	_, err := fault.StartProcess(t.Context(), s.command())
	if err == nil || !strings.Contains(err.Error(), "exit status 1") || s.content() != before {
		t.Errorf("the second broker: %v; the file has %q, want %q", err, s.content(), before)
	}
	s.wantNoDials()
}

// A broker in lame duck mode frees its port, so its successor can start while it still has clients.
func TestSuccessorOfALameDuck(t *testing.T) {
	t.Parallel()
	s := startSite(t, network{}, "--lame_duck_grace_period", "1h", "--lame_duck_duration", "2h")
	first := s.broker
	nc := s.connect()
	s.awaitPairs(1)
	testenv.Must(t, syscall.Kill(first.PID(), syscall.SIGUSR2))
	testenv.Eventually(t, "the free port", func() bool {
		conn, err := net.Dial("tcp", s.addr.String())
		if err == nil {
			conn.Close()
		}
		return err != nil
	})
	s.start()
	s.awaitLog("failed=")
	testenv.Must(t, nc.FlushTimeout(testenv.Patience))
	if nc.Stats().Reconnects > 0 {
		t.Error("the prompt has ended a live connection")
	}

	next := s.dial()
	isRecorded := func() bool { return strings.Contains(s.content(), next.LocalAddr().String()) }
	testenv.Eventually(t, "the new client in the file", isRecorded)
	nc.Close()
	testenv.Await(t, "the first broker's end", first.Done())
	testenv.Eventually(t, "the new client in the file again", isRecorded)
	next.Close()
	s.awaitPairs(0)
}

func TestAddressIsGone(t *testing.T) {
	t.Parallel()
	s := startSite(t, network{hasIPv6: true})
	s.startNATSGo()
	s.awaitPairs(1)
	testenv.Must(t, s.host.Reboot()) // without IPv6
	s.startAndAwaitWrite()
	s.awaitLog("this host does not have the address")
	s.wantNoDials()
}

// A program that listens on the client's old port gets a connection without data.
// This test is not parallel, because the others could use that port.
func TestPortHasAnotherUse(t *testing.T) {
	s := startSite(t, network{})
	old := s.dial()
	s.awaitPairs(1)
	s.reboot()
	testenv.Must(t, old.(*net.TCPConn).SetLinger(0))
	old.Close()
	listener := testenv.MustGet[net.Listener](t)(net.Listen("tcp", old.LocalAddr().String()))
	defer listener.Close()
	s.start()
	s.awaitLog("prompted=1 silent=0")
	conn := testenv.MustGet[net.Conn](t)(listener.Accept())
	defer conn.Close()
	if data, _ := io.ReadAll(conn); len(data) > 0 {
		t.Errorf("the program has received %q", data)
	}
}

// dial returns a connection that has logged in.
func (s *site) dial() net.Conn {
	conn := testenv.MustGet[net.Conn](s.t)(withoutKeepAlive.Dial("tcp", s.addr.String()))
	s.t.Cleanup(func() { conn.Close() })
	testenv.Must(s.t, conn.SetDeadline(time.Now().Add(testenv.Patience)))
	testenv.MustGet[int](s.t)(io.WriteString(conn, "CONNECT {}\r\n"))
	return conn
}

func TestManyClients(t *testing.T) {
	const clients = 5000
	testenv.NeedDescriptors(t, 2*clients)
	s := startSite(t, network{})
	var conns []net.Conn
	for range clients {
		conns = append(conns, s.dial())
	}
	s.awaitPairs(clients)
	s.reboot()
	began := time.Now()
	s.start()
	for _, conn := range conns {
		if _, err := io.ReadAll(conn); !errors.Is(err, syscall.ECONNRESET) {
			t.Fatalf("a connection has ended with %v, want a reset", err)
		}
	}
	took := time.Since(began)
	t.Logf("%d connections were reset %v after the start of the process", clients, took)
	s.awaitLog(fmt.Sprintf("prompted=%d silent=0", clients))
	if testenv.Long() && took > 2*time.Second {
		t.Error("that is more than 2 s")
	}
}

// The kernel still has the sockets of the killed broker, and must not compare each bind with all of them.
func TestManyClientsOfAKilledBroker(t *testing.T) {
	const clients = 9000
	testenv.NeedDescriptors(t, 2*clients)
	s := startSite(t, network{})
	for range clients {
		s.dial()
	}
	s.awaitPairs(clients)
	s.broker.Kill()
	s.start()
	used, ok := fault.CPUTime(s.broker.PID())
	t.Logf("the start took %v of CPU time", used)
	if !ok || used > time.Second {
		t.Error("want at most 1 s")
	}
}
