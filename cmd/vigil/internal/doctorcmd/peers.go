package doctorcmd

import (
	"cmp"
	"context"
	"sync"
	"time"

	"vigil/cmd/vigil/internal/connect"
	"vigil/internal/client"
	"vigil/internal/programs/doctor"
	"vigil/publisher"
	"vigil/subscriber"
)

const (
	// maxPeers is the maximum number of other addresses to which the doctor connects.
	maxPeers = 16
	// peerRetry is the time after a failure in which an address gets no login.
	peerRetry = time.Minute
)

// peers traces messages at the other servers of the cluster, because an ordinary user cannot read the permissions of
// routes. The connections stay open, so that --watch needs no further logins.
type peers struct {
	conn      connect.Connector
	home      *client.Client // decides which servers get the credentials, and whether they need TLS
	byAddress map[string]*peer
}

// peer is one address. Only one goroutine may use it at a time.
type peer struct {
	tracer   *tracer // nil without a connection
	failedAt time.Time
}

func newPeers(conn connect.Connector, home *subscriber.Subscriber) (*peers, error) {
	shared, err := client.Share(home, func(*subscriber.PermissionError, int64) {})
	if err != nil {
		return nil, err
	}
	return &peers{conn: conn, home: shared.Client}, nil
}

// trace returns the traces of each server that has answered before ctx is done.
func (ps *peers) trace(ctx context.Context, subj string) [][]doctor.Trace {
	servers := ps.home.OtherServers()
	servers = servers[:min(len(servers), maxPeers)]
	ps.keepOnly(servers)
	traces := make([][]doctor.Trace, len(servers))
	var running sync.WaitGroup
	for i, server := range servers {
		p := ps.byAddress[server.Address]
		if time.Since(p.failedAt) < peerRetry {
			continue
		}
		// Ends with ctx at the latest; trace waits for it below.
		running.Go(func() {
			err := p.connect(ctx, ps.conn, server)
			if err == nil {
				traces[i], err = p.tracer.trace(ctx, subj)
			}
			if err != nil { // the report names the servers without a trace
				p.close()
				p.failedAt = time.Now()
			}
		})
	}
	running.Wait()
	return traces
}

// keepOnly makes sure that each server has a peer, and closes the other peers.
func (ps *peers) keepOnly(servers []client.OtherServer) {
	kept := make(map[string]*peer)
	for _, server := range servers {
		kept[server.Address] = cmp.Or(ps.byAddress[server.Address], &peer{})
	}
	for address, p := range ps.byAddress {
		if kept[address] == nil {
			p.close()
		}
	}
	ps.byAddress = kept
}

// connect does nothing if p has a connection.
func (p *peer) connect(ctx context.Context, conn connect.Connector, server client.OtherServer) error {
	if p.tracer != nil {
		return nil
	}
	sub, err := conn.SubscriberAt(ctx, doctor.Name, server)
	if err != nil {
		return err
	}
	p.tracer = &tracer{sub: sub, inboxPrefix: conn.InboxPrefix()}
	p.tracer.pub, err = publisher.From(sub)
	return err
}

func (p *peer) close() {
	if p.tracer != nil {
		_ = p.tracer.sub.Close() // an unsent trace is no loss
		p.tracer = nil
	}
}

// traceAtPeers adds the traces of the other servers. They get a fifth of --timeout, because announced addresses often
// cannot be reached.
func (src *sources) traceAtPeers(ctx context.Context, snapshot *doctor.Snapshot) {
	if len(snapshot.Traces) == 0 || len(snapshot.Servers) < 2 || snapshot.LacksReceiver(src.subject, src.flags.account) {
		return // they cannot trace, or the result is not OK in any case
	}
	if src.peers == nil {
		var err error
		if src.peers, err = newPeers(src.conn, src.tracer); err != nil {
			return
		}
	}
	ctx, cancel := context.WithTimeout(ctx, src.flags.timeout/5)
	defer cancel()
	for _, traces := range src.peers.trace(ctx, src.subject) {
		snapshot.AddTraces(traces)
	}
}
