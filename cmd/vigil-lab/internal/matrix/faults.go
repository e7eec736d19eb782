package matrix

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// faultKind describes a fault of the matrix: how to cause it, and what is right for clients to do.
type faultKind struct {
	name  string
	about string // what happens, in a few words
	when  string // completes "would miss messages when ...", for a silent fault
	// dead is set if the connection is dead, so that closing it is right. If dead is not set, closing it is a false alarm.
	dead bool
	// unavoidable is set if no client with one TCP connection can avoid false alarms. They do not count against Vigil.
	unavoidable bool
	// queued is set if the fault ends soon, and the broker then sends the messages that it has queued. So Vigil must not
	// miss a message. It may close the connection.
	queued bool
	// outlastsWait is set for a queued fault after which a client of a cluster has already changed to another server. The
	// old server's queue is then lost, so Vigil may miss messages within its deaf window.
	outlastsWait bool
	// causeWords are used to check the cause that a client reports. A cause is right if it contains one of these words.
	// They are empty if dead is not set.
	causeWords []string
	// atBroker is set if the fault affects the broker or its host. Other faults affect each client, or the client's link.
	atBroker bool
	// silent is set if neither FIN nor RST ends the connection.
	silent bool
	// acknowledged is set if the broker's kernel still acknowledges data.
	acknowledged bool
	// acknowledgedAtFirst is set if the broker's kernel still acknowledges data for a while, for example until its FIN
	// times out. Then the detection time of clients that rely on their kernel cannot be computed.
	acknowledgedAtFirst bool
	// allActivities is set if the fault is tried in all activities by default, not only while clients receive.
	allActivities bool
	// routed, relayed and lameDuck are for the fields of [lab.Stage] with these names.
	routed, relayed, lameDuck bool
	// onlyActivity is the only activity in which the fault makes sense, or "".
	onlyActivity Activity
	// lowRate is set if clients publish at a rate that does not keep the machine busy.
	lowRate bool
	// feedSize is the size of the feed's messages in bytes, 0 for small ones.
	feedSize int
	// begin starts the fault. end repairs as much as possible. For example, it starts a killed broker again, which then
	// has no connections. end is nil if the fault needs no repair, or cannot be repaired.
	begin, end lab.Step
	// beginInCluster replaces begin in a cluster, if it is not nil. It affects only the first server.
	beginInCluster lab.Step
}

// Values of faultKind.causeWords. Each client has its own words for a cause.
var (
	wordsClosed  = []string{"EOF", "closed by peer", "reset", "lame duck", "server error", "no heartbeat received"}
	wordsReset   = []string{"reset", "aborted"}
	wordsSilence = []string{"host or network gone", "nats: stale connection", "timed out", "i/o timeout", "server does not answer", "unreachable", "no route", "no heartbeat received"}
	wordsFrozen  = []string{"server process hangs", "nats: stale connection", "timed out", "i/o timeout", "does not read", "server does not answer", "no heartbeat received"}
)

// Congestion: 4 Mbit/s of messages for a link of 1 Mbit/s with a queue of a quarter of a second.
const (
	congestedQueue = 30_000                                          // bytes
	congestedRate  = 1_000_000                                       // bits per second
	congestedSize  = 4_000_000 / 8 / int(time.Second/matrixInterval) // bytes per message
)

// errDisturbed means that the fault did not happen as intended, so that the results are invalid.
var errDisturbed = errors.New("lab: the machine was too busy")

// healthyKind is the name of the trial without a fault, for comparison.
const healthyKind = "healthy"

// powerOffKind is the name of the most important fault: the broker's host loses power.
const powerOffKind = "power-off"

// faultKinds lists all faults in the order of the report.
func faultKinds() []faultKind {
	all := []faultKind{
		{name: healthyKind, about: "nothing happens", allActivities: true},
		{name: "shutdown", about: "the broker receives a signal to end", dead: true, causeWords: wordsClosed, atBroker: true,
			begin: terminateBroker, end: restartBroker},
		{name: "lame-duck", about: "the broker enters lame duck mode and ends 1 to 3 s later", dead: true, causeWords: wordsClosed, atBroker: true, lameDuck: true,
			begin: terminateBroker, end: restartBroker},
		{name: "kill", about: "the broker's process is killed; its kernel ends the connections (FIN)", dead: true, causeWords: wordsClosed, atBroker: true,
			begin: killBroker, end: restartBroker},
		{name: "fin-lost", about: "the process is killed and the FIN is lost; a client that sends something gets a RST", dead: true, causeWords: append(wordsReset, wordsClosed...), atBroker: true,
			begin: killAndDrop(fault.FIN), end: restartBroker},
		{name: "crash-fin-lost", about: "the process is killed, and FIN and RST are lost", when: "its broker crashes, and the FIN and all resets are lost", dead: true, causeWords: wordsSilence, atBroker: true, silent: true, acknowledgedAtFirst: true,
			begin: killAndDrop(fault.FIN | fault.RST), end: restartBroker},
		{name: powerOffKind, about: "the host loses power, and is back at the end", when: "its broker's host loses power and stays off", allActivities: true, dead: true, causeWords: wordsSilence, atBroker: true, silent: true,
			begin: lab.PowerOff, end: lab.Steps(lab.PowerOn, lab.StartServer)},
		{name: "reboot", about: "the host restarts without a broker: it answers with RST", dead: true, causeWords: append(wordsReset, wordsClosed...), atBroker: true,
			begin: lab.Steps(lab.PowerOff, lab.PowerOn), end: restartBroker},
		{name: "reset", about: "a firewall resets the connections", dead: true, causeWords: wordsReset, atBroker: true,
			begin: resetConnections},
		{name: "freeze", about: "the broker's process is stopped; its kernel still acknowledges data", when: "its broker stays frozen", allActivities: true, dead: true, causeWords: wordsFrozen, atBroker: true, silent: true, acknowledged: true,
			begin: lab.FreezeServer, end: lab.ThawServer},
		{name: "zero-window", about: "the broker's process is stopped while clients publish; its kernel's buffers are full", when: "its broker stays frozen while many messages are published", dead: true, causeWords: wordsFrozen, atBroker: true, silent: true, acknowledged: true,
			onlyActivity: Publishing, begin: lab.FreezeServer, end: lab.ThawServer},
		{name: "cut", about: "no packet passes in either direction", when: "no packet passes any more", dead: true, causeWords: wordsSilence, silent: true,
			begin: dropPackets(fault.Both), end: stopDropping},
		{name: "cut-to-broker", about: "no packet passes to the broker", when: "no packet passes to its broker", allActivities: true, dead: true, causeWords: append(wordsSilence, "receives nothing from us"), silent: true, acknowledgedAtFirst: true,
			begin: dropPackets(fault.FromHost), end: stopDropping},
		{name: "cut-from-broker", about: "no packet passes from the broker", when: "no packet passes from its broker", allActivities: true, dead: true, causeWords: wordsSilence, silent: true,
			begin: dropPackets(fault.ToHost), end: stopDropping},
		{name: "nat-evicted", about: "a NAT forgets the connections", when: "a NAT forgets its connection", allActivities: true, dead: true, causeWords: wordsSilence, silent: true, routed: true,
			begin: evictFromNAT},
		{name: "unreachable", about: "a router answers that the host cannot be reached (ICMP)", when: "a router says that its broker is unreachable", dead: true, causeWords: wordsSilence, silent: true, routed: true,
			begin: rejectAtRouter, end: admitAtRouter},
		{name: "cut-300ms", about: "no packet passes for 0.3 s",
			begin: dropPacketsFor(300 * time.Millisecond)},
		{name: "congested", about: "4 Mbit/s of messages for a link of 1 Mbit/s", feedSize: congestedSize,
			begin: lab.ImpairLinks(fault.ToHost, fault.Impairment{Rate: congestedRate, Queue: congestedQueue}), end: lab.ImpairLinks(fault.ToHost, fault.Impairment{})},
		{name: "congested-deep", about: "as congested, with a queue of half a second", feedSize: congestedSize,
			begin: lab.ImpairLinks(fault.ToHost, fault.Impairment{Rate: congestedRate, Queue: fault.DefaultQueue}), end: lab.ImpairLinks(fault.ToHost, fault.Impairment{})},
		{name: "slow-uplink", about: "4 Mbit/s are published to a link of 1 Mbit/s", onlyActivity: Publishing, lowRate: true,
			begin: lab.ImpairLinks(fault.FromHost, fault.Impairment{Rate: congestedRate, Queue: congestedQueue}), end: lab.ImpairLinks(fault.FromHost, fault.Impairment{})},
		{name: "slow-uplink-deep", about: "as slow-uplink, with a queue of half a second", onlyActivity: Publishing, lowRate: true,
			begin: lab.ImpairLinks(fault.FromHost, fault.Impairment{Rate: congestedRate, Queue: fault.DefaultQueue}), end: lab.ImpairLinks(fault.FromHost, fault.Impairment{})},
		{name: "delay", about: "packets take 100 ms in each direction, ± 80 ms",
			relayed: true,
			begin:   lab.ImpairLinks(fault.Both, fault.Impairment{Delay: 100 * time.Millisecond, Jitter: 80 * time.Millisecond}), end: lab.ImpairLinks(fault.Both, lab.RelayedLink)},
		{name: "slow-reader", about: "the client is stopped for 1.5 s while 2 MB arrive: its window is zero",
			begin: lab.Steps(freezeClients, flood, lab.Wait(1500*time.Millisecond), thawClients)}, // vigil proxy keeps running
		{name: "local-pause", about: "the client is stopped for 3 s",
			begin: lab.EachClient(pause)},
		{name: "starved", about: "the client has 2 % of a CPU", unavoidable: true,
			begin: lab.EachClient(starve), end: endStarving},
	}
	for _, d := range []time.Duration{time.Second, 2500 * time.Millisecond, 4 * time.Second, 8 * time.Second} {
		all = append(all, faultKind{name: "pause-" + d.String(), about: "the broker's process is stopped for " + d.String(), atBroker: true, queued: true,
			outlastsWait: d > 4*time.Second, begin: lab.Steps(lab.FreezeServer, lab.Wait(d), lab.ThawServer)})
	}
	all = append(all, faultKind{name: "cut-4s", about: "no packet passes for 4 s; in a cluster, only the clients' server is cut off", queued: true,
		outlastsWait: true, begin: dropPacketsFor(4 * time.Second), beginInCluster: cutServerFor(4 * time.Second)})
	for _, f := range []struct {
		name        string
		loss        float64
		unavoidable bool
	}{{"loss-1", 0.01, false}, {"loss-5", 0.05, false}, {"loss-10", 0.10, true}, {"loss-20", 0.20, true}} {
		all = append(all, faultKind{name: f.name, about: f.name[len("loss-"):] + " % of the frames are lost in each direction", unavoidable: f.unavoidable,
			begin: lab.ImpairLinks(fault.Both, fault.Impairment{Loss: f.loss}), end: lab.ImpairLinks(fault.Both, fault.Impairment{})})
	}
	return all
}

// FaultNames lists the faults of the matrix by name.
func FaultNames() []string {
	var names []string
	for _, k := range faultKinds() {
		names = append(names, k.name)
	}
	return names
}

// sparesOtherServers reports whether, in a cluster, the clients and their links to the other servers work as before.
func (k faultKind) sparesOtherServers() bool {
	return k.name == healthyKind || k.atBroker || k.beginInCluster != nil
}

// Faults of the broker. MarkFault records the beginning of a fault: the earliest time at which clients can detect it.
//
// If a signal ends the broker's process, MarkFault comes first, because the kernel closes the connections at once. If a call
// drops packets or stops the process, MarkFault comes after the call: on a busy machine the call takes some time, and
// clients notice nothing before its end.

func terminateBroker(_ context.Context, s *lab.Stage) error {
	s.LeaveServer()
	s.MarkFault()
	return s.Servers[0].Proc.Terminate()
}

func killBroker(_ context.Context, s *lab.Stage) error {
	s.LeaveServer()
	s.MarkFault()
	s.Servers[0].Host.Kill()
	return nil
}

// killAndDrop kills the broker's process, and drops the packets with these TCP flags that its kernel sends.
func killAndDrop(flags fault.Flags) lab.Step {
	return func(ctx context.Context, s *lab.Stage) error {
		if err := s.Servers[0].Host.DropFlags(fault.FromHost, flags); err != nil {
			return err
		}
		return killBroker(ctx, s)
	}
}

// resetConnections resets the connections of the clients under test, and not those of the feed and the receiver.
func resetConnections(_ context.Context, s *lab.Stage) error {
	clients := make(map[netip.Addr]bool)
	for _, c := range s.Members {
		clients[c.Host.Addr()] = true
	}
	s.MarkFault()
	_, err := s.Servers[0].Host.Reset(func(_, remote netip.AddrPort) bool { return clients[remote.Addr()] })
	return err
}

// restartBroker waits until the broker's process has ended, ends all packet drops on its host, and starts a new broker.
func restartBroker(ctx context.Context, s *lab.Stage) error {
	select {
	case <-s.Servers[0].Proc.Done(): // lame duck mode takes some seconds
	case <-time.After(lab.StartTimeout):
		s.Servers[0].Host.Kill()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if err := s.Servers[0].Host.Heal(); err != nil {
		return err
	}
	return lab.StartServer(ctx, s)
}

// Faults of each client. A fault that drops packets begins when the call has dropped them (FaultEach). Other faults begin
// before the call.
var (
	stopDropping   = lab.EachClient(func(x *lab.ClientProcess) error { return x.Host.Heal() })
	evictFromNAT   = lab.FaultEach(func(x *lab.ClientProcess) error { return x.Host.Router().Evict() })
	rejectAtRouter = lab.FaultEach(func(x *lab.ClientProcess) error { return x.Host.Router().Reject(fault.Both) })
	admitAtRouter  = lab.EachClient(func(x *lab.ClientProcess) error { return x.Host.Router().Reject(0) })
	freezeClients  = lab.EachClient(func(x *lab.ClientProcess) error { return x.Proc.Freeze() })
	thawClients    = lab.EachClient(func(x *lab.ClientProcess) error { return x.Proc.Thaw() })
	endStarving    = lab.EachClient(func(x *lab.ClientProcess) error { return x.Repair() })
)

func dropPackets(dir fault.Direction) lab.Step {
	return lab.FaultEach(func(x *lab.ClientProcess) error { return x.Host.Drop(dir) })
}

// dropPacketsFor drops all packets of each client for d.
func dropPacketsFor(d time.Duration) lab.Step {
	return func(ctx context.Context, s *lab.Stage) error {
		return s.Each(func(x *lab.ClientProcess) error { return cutHost(ctx, x.Host, d) })
	}
}

// cutServerFor drops all packets of the first server for d, those of its routes included.
func cutServerFor(d time.Duration) lab.Step {
	return func(ctx context.Context, s *lab.Stage) error { return cutHost(ctx, s.Servers[0].Host, d) }
}

// cutHost drops all packets of a host for d. On a busy machine this may take longer. If it takes more than twice as long,
// the results are invalid (errDisturbed).
func cutHost(ctx context.Context, host *fault.Host, d time.Duration) error {
	began := time.Now()
	if err := host.Drop(fault.Both); err != nil {
		return err
	}
	if err := fault.Wait(ctx, d); err != nil {
		return err
	}
	if err := host.Heal(); err != nil {
		return err
	}
	if took := time.Since(began); took > 2*d {
		return fmt.Errorf("%w: a cut of %v may have taken %v", errDisturbed, d, took)
	}
	return nil
}

// flood publishes 2 MB without a pause.
func flood(_ context.Context, s *lab.Stage) error {
	s.Feed.Flood(2<<20, 20<<10)
	return nil
}

// pause and starve also affect the client's vigil proxy. Otherwise they would not test the code that detects faults.
func pause(x *lab.ClientProcess) error {
	return fault.Each(x.Processes(), func(p *fault.Process) error { return p.Pause(3 * time.Second) })
}

func starve(x *lab.ClientProcess) error {
	var all []*fault.Starvation
	for _, p := range x.Processes() {
		s, err := p.Starve(0.02)
		if err != nil {
			return err // the trial ends, and a starvation ends with its process
		}
		all = append(all, s)
	}
	x.Repair = func() error { return fault.Each(all, (*fault.Starvation).End) }
	return nil
}
