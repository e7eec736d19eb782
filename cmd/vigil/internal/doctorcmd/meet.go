package doctorcmd

import (
	"context"
	"crypto/tls"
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
	home := client.OfPublisher(src.pub)
	servers, cluster := home.OtherServers(), home.ServerCluster()
	// --server may also have a standby server outside the cluster, which gets none of the doctor's requests.
	isOutside := func(p *peer) bool { return p.serverName != "" && p.cluster != cluster }
	src.tracing.setOthers(servers[:min(len(servers), maxPeers)])
	timeout := src.flags.timeout / 5 // servers often announce addresses that cannot be reached
	var logins sync.WaitGroup
	for _, p := range src.tracing.others {
		// A restart can change the name, and an address in --server stays after its server is removed.
		isMissing := src.subject == "" && !snapshot.HasServer(p.serverName) && !isOutside(p)
		logins.Go(func() { p.meet(ctx, timeout, isMissing, src.conn.IsTLSFirst()) }) // ends after three timeouts; meetPeers waits for it below
	}
	logins.Wait()
	for _, p := range src.tracing.others {
		switch {
		case p.hangs:
			snapshot.AddHungServer(p.address, p.serverName)
		case !p.downSince.IsZero():
			snapshot.AddStoppedServer(p.address, p.downSince)
		case p.serverName != "" && !isOutside(p):
			snapshot.Met = append(snapshot.Met, p.serverName)
		}
	}
}

// meet logs in to learn the server's name, unless that is known and not missing. If a login has timed out, it finds out
// whether the server hangs, once for each report.
func (p *peer) meet(ctx context.Context, timeout time.Duration, isMissing, isTLSFirst bool) {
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
		p.hangs = acceptsAndHangs(ctx, p.address, timeout, isTLSFirst)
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

// acceptsAndHangs reports whether the address accepts a connection, and then sends nothing. With TLS first, a healthy
// server only answers a handshake. Any answer is enough, so that needs no certificates.
func acceptsAndHangs(ctx context.Context, address string, timeout time.Duration, isTLSFirst bool) bool {
	conn, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(timeout)) // a TCP connection has deadlines
	if isTLSFirst {
		host, _, _ := net.SplitHostPort(address)
		err = tls.Client(conn, &tls.Config{ServerName: host}).Handshake()
	} else {
		_, err = conn.Read(make([]byte, 1))
	}
	return errors.Is(err, os.ErrDeadlineExceeded)
}
