//go:build slow

package randomfaults

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// apply returns when the fault is over, and the routes work again.
func (r *run) apply(planned plannedFault) appliedFault {
	f := appliedFault{plannedFault: planned, server: r.serverFor(planned)}
	if f.kind.endsServer() {
		r.setDown(f.server, true)
		r.flushRoutes(f.server) // its publisher's last messages leave the server
	}
	for _, c := range r.clients {
		if c.status().Protection == connection.Protected {
			f.protected = append(f.protected, c.kind)
		}
	}
	f.start = r.now()
	r.logf("FAULT at server %d: %s for %v; protected: %v", f.server, f.kind, f.length, f.protected)
	testenv.Must(r.t, r.begin(f))
	time.Sleep(f.length) // the kernel applies the fault in real time
	testenv.Must(r.t, r.repair(f))
	repaired := r.now()
	r.logf("REPAIRED")
	r.servers.AwaitRoutes()
	r.logf("ROUTES WORK")
	if f.kind.endsServer() {
		r.flushRoutes(f.server) // the new server learns the subscriptions
		r.setDown(f.server, false)
		for _, s := range r.senders {
			s.countUnobserved(f.server, repaired)
		}
	}
	return f
}

func (r *run) setDown(server int, isDown bool) {
	r.publishing.Lock()
	defer r.publishing.Unlock()
	r.isDown[server] = isDown
}

// flushRoutes waits until a marker from server reaches a new subscription at each server. A route keeps the order, so
// server then has the earlier subscriptions, and its publisher's earlier messages have left it. The marker does not go
// to the clients under test, because they may still be deaf from an earlier fault.
func (r *run) flushRoutes(server int) {
	for _, s := range r.servers {
		var hasArrived atomic.Bool
		sub, err := s.Local.Subscribe(nats.NewInbox(), func(*nats.Msg) { hasArrived.Store(true) })
		testenv.Must(r.t, err)
		testenv.Eventually(r.t, "a marker at "+s.URL(), func() bool {
			_ = r.servers[server].Local.Publish(sub.Subject, nil) // fails during a reconnect
			return hasArrived.Load()
		})
		testenv.Must(r.t, sub.Unsubscribe())
	}
}

// serverFor returns the server that the target of f uses now, or server 0 if it lacks that line.
func (r *run) serverFor(f plannedFault) int {
	status := r.statusOf(f.target)
	url := status.Server
	if f.atSecondLine {
		url = status.SecondLine
	}
	return max(0, r.serverAt(url))
}

func (r *run) statusOf(kind clientKind) connection.Status {
	if i := slices.Index(publisherKinds, kind); i >= 0 {
		return r.senders[i].status()
	}
	return r.clients[slices.Index(subscriberKinds, kind)].status()
}

// serverAt returns the index of the server with this URL, whatever its scheme is, or -1.
func (r *run) serverAt(url string) int {
	return slices.IndexFunc(r.servers[:], func(s *cluster.Server) bool { return strings.HasSuffix(url, "//"+s.Addr()) })
}

func (r *run) begin(f appliedFault) error {
	s := r.servers[f.server]
	switch f.kind {
	case powerLoss:
		testenv.Must(r.t, s.Host.Drop(fault.Both))
		s.Host.Kill()
	case kill:
		s.Host.Kill()
	case lameDuck:
		return s.Process.Terminate()
	case pause:
		return s.Process.Freeze()
	case isolation:
		return s.Host.Drop(fault.Both)
	case cutClients:
		return s.Host.DropPort(fault.Both, cluster.ClientPort)
	case cutToServer:
		return s.Host.DropPort(fault.ToHost, cluster.ClientPort)
	case cutFromServer:
		return s.Host.DropPort(fault.FromHost, cluster.ClientPort)
	case cutRoutes:
		return s.Host.DropPort(fault.Both, cluster.RoutePort)
	case delay:
		r.setDelay(f.server, f.length/16) // a round trip of up to a second: late, but not stale
	case slowHandlers:
		r.slowUntil.Store(int64(f.start + f.length))
	}
	return nil
}

func (r *run) repair(f appliedFault) error {
	s := r.servers[f.server]
	switch f.kind {
	case powerLoss:
		testenv.Must(r.t, s.Host.Reboot())
		s.Start()
	case kill, lameDuck:
		s.Host.Kill()
		s.Start()
	case pause:
		return s.Process.Thaw()
	case delay:
		r.setDelay(f.server, 0)
	}
	return s.Host.Heal()
}

// setDelay delays the packets of a server in each direction. The distant server keeps at least its lag.
func (r *run) setDelay(server int, d time.Duration) {
	if server == r.distantServer {
		d = max(d, r.lag)
	}
	testenv.Must(r.t, r.servers[server].Host.Impair(fault.Both, fault.Impairment{Delay: d}))
}
