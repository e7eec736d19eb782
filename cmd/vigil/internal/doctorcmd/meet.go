package doctorcmd

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"vigil/internal/client"
	"vigil/internal/doctor"
)

// meetPeers finds the other servers of the cluster by their addresses. An ordinary user cannot read the routes, and
// a request to all servers shows neither one that hangs, nor all others after a reload.
func (src *sources) meetPeers(ctx context.Context, snapshot *doctor.Snapshot) {
	servers := client.OfPublisher(src.pub).OtherServers()
	src.tracing.setOthers(servers[:min(len(servers), maxPeers)])
	timeout := src.flags.timeout / 5 // servers often announce addresses that cannot be reached
	var logins sync.WaitGroup
	for _, p := range src.tracing.others {
		// A restart can change the name, and an address in --server stays after its server is removed.
		isMissing := src.subject == "" && !snapshot.HasServer(p.serverName)
		logins.Go(func() { p.meet(ctx, timeout, isMissing) }) // ends after three timeouts; meetPeers waits for it below
	}
	logins.Wait()
	for _, p := range src.tracing.others {
		switch {
		case p.hangs:
			snapshot.AddHungServer(p.address, p.serverName)
		case !p.downSince.IsZero():
			snapshot.AddStoppedServer(p.address, p.downSince)
		case p.serverName != "":
			snapshot.Met = append(snapshot.Met, p.serverName)
		}
	}
}

// meet logs in to learn the server's name, unless that is known and not missing. If a login has timed out, it finds out
// whether the server hangs, once for each report. Only a login ends a hang with TLS first, where a healthy server is silent, too.
func (p *peer) meet(ctx context.Context, timeout time.Duration, isMissing bool) {
	if (p.serverName == "" || isMissing || p.hangs) && p.isDue() {
		loginCtx, cancel := context.WithTimeout(ctx, timeout)
		p.failure = nil
		if err := p.open(loginCtx); err != nil {
			p.fail(loginCtx, err)
		}
		cancel()
		p.close()
	}
	if p.mayHang {
		p.mayHang = false
		p.hangs = acceptsAndHangs(ctx, p.address, timeout)
	}
	switch {
	case !p.isGiven || p.failure == nil || p.failure.Cause != doctor.TraceUnreachable || p.hangs || accepts(ctx, p.address, timeout):
		p.downSince = time.Time{}
	case p.downSince.IsZero():
		p.downSince = time.Now()
	}
	if isMissing && p.failure != nil && !p.hangs {
		p.serverName = "" // Snapshot.Recall keeps the name for a limited time
	}
}

func accepts(ctx context.Context, address string, timeout time.Duration) bool {
	conn, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, "tcp", address)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// acceptsAndHangs reports whether the address accepts a connection, and then sends nothing.
func acceptsAndHangs(ctx context.Context, address string, timeout time.Duration) bool {
	conn, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(timeout)) // a TCP connection has deadlines
	_, err = conn.Read(make([]byte, 1))
	return errors.Is(err, os.ErrDeadlineExceeded)
}
