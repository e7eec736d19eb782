package silence_test

import "time"

const second = time.Second

// outage is a fault. Its steps begin at the time 0, and its last step ends it.
type outage struct {
	name     string
	steps    []step
	only     networkKind
	onlyPath path // empty for all

	serverPings time.Duration // nats-server closes a silent connection after three such times; 0 is its default
	cluster     clusterKind
	hasNAT      bool

	// Vigil promises more than nats.go here, so the twin is no measure.
	backWithin  time.Duration // all messages arrive again so soon after the end, on a direct path
	reportsWait bool          // on hosts, a client on a direct path reports that it waits for TCP's next attempt
}

// clusterKind describes the standby, which is the second server of a cluster. All clients begin at the first one.
type clusterKind int

const (
	noCluster    clusterKind = iota
	lateStandby              // the clients know its address, and a step starts it
	ownAddresses             // the clients know its address, and it runs before the fault
	oneAddress               // it runs before the fault, and gets all new connections to the first server's address
)

type step struct {
	at time.Duration
	do func(*stage)
}

func (f *outage) length() time.Duration { return f.steps[len(f.steps)-1].at }

// After a cut, TCP tries again at 13 to 16 s, at 26 to 32 s, and at 52 to 63 s. A cut ends between these times. Otherwise one
// connection could get through just after the end, and its twin only with its next attempt.
var (
	hang = &outage{name: "hang", steps: []step{
		{0, (*stage).hang}, {37 * second, (*stage).thaw},
	}}
	cut = &outage{name: "cut", reportsWait: true, steps: []step{
		{0, (*stage).cut}, {37 * second, (*stage).heal},
	}}
	noRoute = &outage{name: "no-route", steps: []step{
		{0, (*stage).removeRoute}, {37 * second, (*stage).restoreRoute},
	}}
	// For a quiet program, those times count from the server's first PING, which comes up to 10 s after the cut.
	serverCloses = &outage{name: "server-closes-in-a-cut", serverPings: 5 * second, steps: []step{
		{0, (*stage).cut}, {45 * second, (*stage).heal},
	}}
	secondCut = &outage{name: "second-cut", steps: []step{
		{0, (*stage).cut}, {18 * second, (*stage).heal}, {24 * second, (*stage).cut}, {37 * second, (*stage).heal},
	}}
	secondCutNoRoute = &outage{name: "second-cut-no-route", steps: []step{
		{0, (*stage).cut}, {18 * second, (*stage).heal}, {24 * second, (*stage).removeRoute}, {45 * second, (*stage).restoreRoute},
	}}
	diesInHang = &outage{name: "dies-in-a-hang", backWithin: 15 * second, steps: []step{
		{0, (*stage).hang}, {18 * second, (*stage).powerOff}, {20 * second, (*stage).powerOn},
	}}
	diesInCut = &outage{name: "dies-in-a-cut", backWithin: 15 * second, steps: []step{
		{0, (*stage).cut}, {18 * second, (*stage).powerOff}, {20 * second, (*stage).powerOn},
	}}
	diesAfterCut = &outage{name: "dies-after-a-cut", onlyPath: direct, cluster: lateStandby, backWithin: 15 * second, steps: []step{
		{0, (*stage).cut}, {18 * second, (*stage).heal}, {24 * second, (*stage).powerOff}, {24 * second, (*stage).startStandby},
	}}

	// nats.go itself closes a connection after 4 to 6 minutes without a PONG.
	longHang = &outage{name: "long-hang", only: inMemory, onlyPath: direct, steps: []step{
		{0, (*stage).hang}, {230 * second, (*stage).thaw},
	}}
	// New connections work again, but TCP repeats the data of the old ones only 40 s later.
	longCut = &outage{name: "long-cut", only: inMemory, onlyPath: direct, steps: []step{
		{0, (*stage).cut}, {180 * second, (*stage).healForNewConnections}, {220 * second, (*stage).heal},
	}}

	// The server sees a private address that is not the client's, as for a container.
	cutBehindNAT = &outage{name: "cut-behind-a-NAT", only: onHosts, onlyPath: direct, hasNAT: true, reportsWait: true, steps: cut.steps}
	natForgets   = &outage{name: "NAT-forgets-after-a-cut", only: onHosts, onlyPath: direct, hasNAT: true, backWithin: 30 * second, steps: []step{
		{0, (*stage).cut}, {18 * second, (*stage).heal}, {24 * second, (*stage).forgetConnections},
	}}
	newAddress = &outage{name: "new-address", only: onHosts, onlyPath: direct, backWithin: 15 * second, steps: []step{
		{0, (*stage).cut}, {0, (*stage).changeAddress}, {37 * second, (*stage).heal},
	}}
)

// The clients' own network is down, so they reach no server of a cluster. All servers keep running. The old connections
// work again only with TCP's next attempt, and the standby can answer before that.
var (
	clusterCut = &outage{name: "cluster-cut", only: onHosts, onlyPath: direct, cluster: ownAddresses, steps: []step{
		{0, (*stage).cutStandby}, {0, (*stage).cut}, {9 * second, (*stage).heal}, {9 * second, (*stage).healStandby},
	}}
	// In memory, the steps must supply the order of the answers and TCP's backoff.
	standbyAnswersFirst = &outage{name: "cluster-cut-standby-answers-first", only: inMemory, onlyPath: direct, cluster: ownAddresses, steps: []step{
		{0, (*stage).cutStandby}, {0, (*stage).cut}, {9 * second, (*stage).healStandby},
		{9*second + 10*time.Millisecond, (*stage).healForNewConnections}, {13 * second, (*stage).heal},
	}}
	clusterCutAtBalancer = &outage{name: "cluster-cut-at-one-address", only: onHosts, onlyPath: balancer, cluster: oneAddress, steps: []step{
		{0, (*stage).cut}, {9 * second, (*stage).heal},
	}}
	clusterCutAtNAT = &outage{
		name: "cluster-cut-at-a-NAT", only: onHosts, onlyPath: direct, cluster: oneAddress, hasNAT: true, steps: clusterCutAtBalancer.steps,
	}
)

var faults = []*outage{
	hang, cut, noRoute, serverCloses, secondCut, secondCutNoRoute, diesInHang, diesInCut, diesAfterCut,
	longHang, longCut, cutBehindNAT, natForgets, newAddress,
	clusterCut, standbyAnswersFirst, clusterCutAtBalancer, clusterCutAtNAT,
}
