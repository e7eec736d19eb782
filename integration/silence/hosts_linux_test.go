//go:build slow

package silence_test

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

func TestMain(m *testing.M) {
	testenv.Play(map[string]func([]string) error{serverCommand: runServer})
	os.Exit(fault.RunIsolated(func() int { return testenv.Run(m) }))
}

var (
	seed    = flag.Uint64("seed", 1, "chooses the scenes of TestOnHosts beyond the fixed ones")
	takeAll = flag.Bool("all", false, "run all scenes of TestOnHosts, as with VIGIL_TEST=long")
)

// fixedScenes have shown faults, or need a line of the drivers that no other scene does.
var fixedScenes = []scene{
	{cut, direct, false},
	{cut, sidecar, false},
	{serverCloses, balancer, false},
	{noRoute, direct, true},
	{secondCutNoRoute, direct, false},
	{diesAfterCut, direct, true},
	{cutBehindNAT, direct, false},
	{natForgets, direct, false},
	{newAddress, direct, false},
	{clusterCut, direct, false},
	{clusterCutAtBalancer, balancer, false},
}

const (
	seededScenes = 3
	sideBySide   = 27 // scenes; they mostly wait
)

func TestOnHosts(t *testing.T) {
	testenv.NeedHosts(t, fault.IsolationError())
	others := slices.DeleteFunc(scenes(onHosts), func(s scene) bool { return slices.Contains(fixedScenes, s) })
	if !*takeAll && !testenv.Long() {
		rand.New(rand.NewPCG(*seed, 0)).Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
		others = others[:seededScenes]
	}
	sw := testenv.MustGet[*fault.Switch](t)(fault.NewSwitch())
	defer func() { testenv.Must(t, sw.Close()) }()
	var lastHost atomic.Int32
	lastHost.Store(1) // the clients' host
	var running sync.WaitGroup
	for _, e := range endings {
		running.Go(func() {
			t.Run("endings/"+e.name, func(t *testing.T) { e.check(t, hosts{t, scene{cut, balancer, false}, sw, &lastHost}) })
		})
	}
	running.Go(func() {
		t.Run("endings/close-in-the-cut/guard", func(t *testing.T) { checkCloseInCut(t, hosts{t, scene{cut, direct, false}, sw, &lastHost}) })
	})
	slots := make(chan struct{}, sideBySide)
	for _, s := range slices.Concat(fixedScenes, others) {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(s.String(), func(t *testing.T) { judgeAll(t, s, onHosts, play(t, s, hosts{t, s, sw, &lastHost})) })
		})
	}
	running.Wait()
}

// hosts gives each server a network namespace. The clients are in that of this process.
type hosts struct {
	t *testing.T
	scene
	sw       *fault.Switch
	lastHost *atomic.Int32
}

func (hosts) kind() networkKind { return onHosts }

func (n hosts) listen() net.Listener {
	return testenv.MustGet[net.Listener](n.t)(net.Listen("tcp", "127.0.0.1:0"))
}

func (hosts) dial(address string) (net.Conn, error) {
	return net.DialTimeout("tcp", address, dialTimeout)
}

type host struct {
	hosts
	*fault.Host
	server     *fault.Process
	oldAddress *netlink.Addr           // of the clients, until changeAddress
	backend    atomic.Pointer[machine] // of the relay; nil for the own server
}

// linkRate makes the orders of an ended program need longer than the server's PONG, as on any real link.
const linkRate = 5_000_000

func (n hosts) newMachine() machine {
	newHost := n.sw.NewHost
	if n.fault.hasNAT {
		newHost = n.sw.NewHostBehindRouter
	}
	h := &host{hosts: n, Host: testenv.MustGet[*fault.Host](n.t)(newHost(int(n.lastHost.Add(1))))}
	n.t.Cleanup(func() { h.must(h.Close()) })
	h.must(h.Impair(fault.ToHost, fault.Impairment{Rate: linkRate, Queue: 1 << 20}))
	if n.fault == cutBehindNAT {
		h.must(h.Router().HideClients())
	}
	if n.fault == newAddress {
		h.useOldAddress()
	}
	return h
}

func (h *host) must(err error) {
	h.t.Helper()
	testenv.Must(h.t, err)
}

func (h *host) address() string { return h.Addr().String() + ":4222" }

const serverCommand = "nats-server"

// runServer is the process of a server. It gets its address and its serverSettings.
func runServer(args []string) error {
	fault.ExitWithParent()
	var settings serverSettings
	if err := json.Unmarshal([]byte(args[1]), &settings); err != nil {
		return err
	}
	o, err := settings.options()
	if err != nil {
		return err
	}
	o.Host, o.Port = args[0], 4222
	s, err := natsserver.Run(o)
	if err != nil {
		return err
	}
	fmt.Println(s.ClientURL())
	s.WaitForShutdown()
	return nil
}

func (h *host) start(settings serverSettings) {
	listensAt := "0.0.0.0"
	if h.path == balancer {
		listensAt = "127.0.0.1"
		h.startRelay(h.address())
	}
	ctx, cancel := context.WithTimeout(h.t.Context(), testenv.Patience)
	defer cancel()
	args := []string{serverCommand, listensAt, string(testenv.MustGet[[]byte](h.t)(json.Marshal(settings)))}
	h.server = testenv.MustGet[*fault.Process](h.t)(fault.StartProcess(ctx, fault.Command{Args: args, Host: h.Host}))
}

func (h *host) startRelay(address string) {
	var l net.Listener
	h.must(h.Inside(func() (err error) { l, err = net.Listen("tcp", address); return err }))
	relay(h.t, l, func() (net.Conn, error) {
		if other := h.backend.Load(); other != nil {
			return (*other).dialLocally()
		}
		return h.dialLocally()
	})
}

func (h *host) redirectTo(other machine) {
	h.backend.Store(&other)
	if h.fault.hasNAT { // its router reaches only this host, so a relay continues from there
		const port = 4223
		h.startRelay(fmt.Sprint(":", port))
		h.must(h.Router().Redirect(port))
	}
}

func (h *host) dialLocally() (nc net.Conn, err error) {
	err = h.Inside(func() (err error) { nc, err = h.dial("127.0.0.1:4222"); return err })
	return nc, err
}

func (h *host) hang()              { h.must(h.server.Freeze()) }
func (h *host) thaw()              { h.must(h.server.Thaw()) }
func (h *host) cut()               { h.must(h.Drop(fault.Both)) }
func (h *host) heal()              { h.must(h.Heal()) }
func (h *host) powerOff()          { h.cut(); h.Kill() }
func (h *host) powerOn()           { h.must(h.Reboot()) }
func (h *host) forgetConnections() { h.must(h.Router().Evict()) }

func (h *host) removeRoute() {
	h.must(netlink.RouteAdd(&netlink.Route{Dst: h.subnet(), Type: unix.RTN_UNREACHABLE}))
	h.cut()
}

func (h *host) restoreRoute() {
	h.heal()
	h.must(netlink.RouteDel(&netlink.Route{Dst: h.subnet(), Type: unix.RTN_UNREACHABLE}))
}

// subnet has only the host's address.
func (h *host) subnet() *net.IPNet { return netlink.NewIPNet(h.Addr().AsSlice()) }

// useOldAddress gives the clients' machine a further address, and uses it only for this host.
func (h *host) useOldAddress() {
	ip := h.Addr().AsSlice()
	routes := testenv.MustGet[[]netlink.Route](h.t)(netlink.RouteGet(ip))
	ip[3] += 128 // there are fewer hosts
	h.oldAddress = &netlink.Addr{IPNet: netlink.NewIPNet(ip), LinkIndex: routes[0].LinkIndex}
	h.must(netlink.AddrAdd(nil, h.oldAddress))
	h.must(netlink.RouteAdd(&netlink.Route{Dst: h.subnet(), Src: ip, LinkIndex: routes[0].LinkIndex, Scope: netlink.SCOPE_LINK}))
}

// changeAddress removes that address. The kernel removes its route.
func (h *host) changeAddress() { h.must(netlink.AddrDel(nil, h.oldAddress)) }
