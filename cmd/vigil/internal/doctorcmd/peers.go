package doctorcmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"vigil/cmd/vigil/internal/connect"
	"vigil/internal/client"
	"vigil/internal/doctor"
	"vigil/internal/protocol/subject"
	"vigil/subscriber"
)

// maxPeers is the maximum number of other addresses to which the doctor connects.
const maxPeers = 16

// tracing has the connections for traces. An ordinary user needs one at each server, because it cannot read the
// permissions of routes.
type tracing struct {
	home      peer
	others    []*peer
	connectAt func(ctx context.Context, name string, server client.OtherServer) (*subscriber.Subscriber, error)
}

// init makes no connection yet.
func (t *tracing) init(conn connect.Connector) {
	t.connectAt = conn.SubscriberAt
	t.home = peer{inboxPrefix: conn.InboxPrefix(), connect: func(ctx context.Context) (*subscriber.Subscriber, error) {
		return conn.Subscriber(ctx, doctor.Name)
	}}
}

// setOthers makes sure that each server has a peer, and closes the other peers.
func (t *tracing) setOthers(servers []client.OtherServer) {
	old := t.others
	t.others = nil
	for _, server := range servers {
		p := &peer{address: server.Address, inboxPrefix: t.home.inboxPrefix, connect: func(ctx context.Context) (*subscriber.Subscriber, error) {
			return t.connectAt(ctx, doctor.Name, server)
		}}
		if i := slices.IndexFunc(old, func(known *peer) bool { return known.address == server.Address }); i >= 0 {
			old[i].connect = p.connect // the address may need TLS by now
			p = old[i]
			old = slices.Delete(old, i, i+1)
		}
		p.isGiven = server.IsGiven
		t.others = append(t.others, p)
	}
	for _, p := range old {
		p.close()
	}
}

func (t *tracing) allowRetries() {
	t.home.allowRetry()
	for _, p := range t.others {
		p.allowRetry()
		p.mayHang = p.hangs
	}
}

func (t *tracing) close() {
	t.home.close()
	for _, p := range t.others {
		p.close()
	}
}

// traceAtHome adds the traces of the doctor's own server, or the reason why there are none.
func (src *sources) traceAtHome(ctx context.Context, snapshot *doctor.Snapshot) {
	home := &src.tracing.home
	switch {
	case subject.Check(src.subject) != nil:
		snapshot.Tracing.Failures = []doctor.TraceFailure{{Cause: doctor.TraceWildcard, Text: "the subject has wildcards"}}
		return
	case !snapshot.MayPublish(src.subject): // the server would log a violation
		snapshot.Tracing.Failures = []doctor.TraceFailure{{Cause: doctor.TraceForbidden, Text: "this user may not publish to " + src.subject}}
		return
	case home.isDue() || home.mayRetry:
		src.step(ctx, func(ctx context.Context) { snapshot.AddTraces(home.trace(ctx, src.subject)) })
	}
	if home.failure != nil {
		snapshot.Tracing.Failures = []doctor.TraceFailure{*home.failure}
	}
	if home.isSilent() {
		snapshot.AddUnansweredTraces(*home.failure)
	}
}

// traceAtPeers adds the traces of the other servers, and the reasons for the missing ones.
func (src *sources) traceAtPeers(ctx context.Context, snapshot *doctor.Snapshot) {
	canTrace := len(snapshot.Tracing.Traces) > 0 && len(snapshot.Tracing.Failures) == 0
	if !canTrace || !snapshot.MayHavePeers() || snapshot.LacksReceiver(src.subject, src.flags.account) { // these traces only check the way to a receiver
		return
	}
	home := src.tracing.home.tracer.client
	servers := home.OtherServers() // it decides which servers get the credentials, and whether they need TLS
	if len(servers) > maxPeers {
		snapshot.Tracing.Failures = append(snapshot.Tracing.Failures, doctor.TraceFailure{Cause: doctor.TraceTooManyServers,
			Text: fmt.Sprintf("it tries only %d of the %d other addresses", maxPeers, len(servers))})
		servers = servers[:maxPeers]
	}
	src.tracing.setOthers(servers)
	needed := snapshot.ServersToTrace(src.subject, src.flags.account)
	lacksTrace := func() bool {
		return slices.ContainsFunc(needed, func(id string) bool { return !snapshot.IsTraced(id) })
	}
	src.traceAt(ctx, snapshot, (*peer).isDue, lacksTrace)
	if lacksTrace() {
		src.traceAt(ctx, snapshot, func(p *peer) bool { return p.mayRetry }, lacksTrace)
	}
	for _, p := range src.tracing.others {
		if p.failure != nil {
			snapshot.Tracing.Failures = append(snapshot.Tracing.Failures, *p.failure)
		}
	}
}

// traceAt adds the traces of the chosen peers. They get all of --timeout while lacksTrace is true. Otherwise they get a
// fifth, because servers often announce additional addresses that cannot be reached.
func (src *sources) traceAt(ctx context.Context, snapshot *doctor.Snapshot, isChosen func(*peer) bool, lacksTrace func() bool) {
	ctx, cancel := context.WithTimeout(ctx, src.flags.timeout)
	defer cancel()
	type result struct {
		peer   *peer
		traces []doctor.Trace
	}
	results, running := make(chan result), 0
	for _, p := range src.tracing.others {
		if isChosen(p) {
			running++
			// Ends with ctx at the latest; traceAt waits for its result below.
			go func() { results <- result{p, p.trace(ctx, src.subject)} }()
		}
	}
	shortWait, isLate := time.After(src.flags.timeout/5), false
	for running > 0 {
		select {
		case <-shortWait:
			isLate = true
		case r := <-results:
			running--
			snapshot.AddTraces(r.traces)
			if len(r.traces) > 0 && r.peer.failure != nil {
				snapshot.AddUnansweredTraces(*r.peer.failure)
			}
		}
		if isLate && !lacksTrace() {
			cancel()
		}
	}
}
