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
		logins.Go(func() { p.meet(ctx, timeout) }) // ends after two timeouts; meetPeers waits for it below
	}
	logins.Wait()
	for _, p := range src.tracing.others {
		switch {
		case p.hangs:
			snapshot.AddHungServer(p.address, p.serverName)
		case p.serverName != "":
			snapshot.Met = append(snapshot.Met, p.serverName)
		}
	}
}

// meet logs in to learn the server's name, unless that is known. If a login has timed out, it finds out whether the
// server hangs, once for each report.
func (p *peer) meet(ctx context.Context, timeout time.Duration) {
	if p.serverName == "" && p.isDue() && !p.hangs {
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
