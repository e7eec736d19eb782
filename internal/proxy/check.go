package proxy

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"vigil/connection"
	"vigil/internal/failover/lines"
	"vigil/internal/failover/search"
)

// checkWait is how long Check waits for the other servers, after one has answered.
const checkWait = time.Second

// CheckResult is the result of Check for one address.
type CheckResult struct {
	Server string
	HasTLS bool
	Loss   *connection.Loss // nil if the proxy can use the server
}

// Check connects to each address of cfg.Servers as the proxy would: with TLS, but without a login. It opens no port, so it
// can run next to a proxy with the same settings.
func Check(ctx context.Context, cfg Config) ([]CheckResult, error) {
	d, err := newDialer(cfg, newStatus())
	if err != nil {
		return nil, err
	}
	defer d.servers.resolver.Close()
	own, err := net.ResolveTCPAddr("tcp", cfg.Listen)
	if err != nil {
		return nil, err
	}
	if own.IP == nil {
		own.IP = net.IPv4zero
	}
	d.own = own.AddrPort()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := time.AfterFunc(lines.MaxSearch, func() { cancel(context.DeadlineExceeded) })
	defer limit.Stop()
	targets := d.servers.targets(ctx)
	results := make([]CheckResult, len(targets))
	var attempts sync.WaitGroup
	for i, t := range targets {
		attempts.Go(func() {
			results[i] = d.check(ctx, t)
			if results[i].Loss == nil {
				limit.Reset(checkWait)
			}
		})
	}
	attempts.Wait()
	return results, nil
}

func (d *dialer) check(ctx context.Context, t search.Target) CheckResult {
	s, err := d.connectToAddress(ctx, search.Attempt{Target: t, Connected: func() {}})
	if err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return CheckResult{Server: urlOf(t), Loss: attemptLoss(t, err)}
	}
	defer s.Close()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	return CheckResult{Server: s.url, HasTLS: s.tlsState() != nil, Loss: s.awaitRefusal()}
}

// awaitRefusal ends the connection, and returns the server's objection, or nil. A full server sends that after its INFO.
// With TLS 1.3, the refusal of our certificate arrives after the handshake.
func (s *server) awaitRefusal() *connection.Loss {
	s.closeWrite()
	rest, err := io.ReadAll(io.LimitReader(s.stream, maxLine))
	loss := lossOf(err, errorIn(append(s.early, rest...)))
	if loss.Cause == connection.CauseTLS || (failedLogin{loss: loss}).isRefusal() {
		return loss
	}
	return nil
}
