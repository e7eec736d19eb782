package doctorcmd

import (
	"context"
	"errors"
	"strings"
	"time"

	"vigil/internal/cli"
	"vigil/internal/doctor"
	"vigil/subscriber"
)

// peerRetry is the time after which a failed address gets another login, even if no report needs it.
const peerRetry = time.Minute

// peer is an address at which the doctor traces. Its connection stays open, so that --watch needs no further logins.
// Only one goroutine may use it at a time.
type peer struct {
	address     string // "" for the doctor's own server
	connect     func(context.Context) (*subscriber.Subscriber, error)
	inboxPrefix string

	tracer   *tracer              // nil without a connection
	failure  *doctor.TraceFailure // of the latest attempt; nil after a success
	failedAt time.Time
	mayRetry bool // a report that needs the trace does not wait for peerRetry

	serverName string // from the latest login
	cluster    string // from the latest login
	hangs      bool   // it accepts connections, and sends nothing
	mayHang    bool   // meet must check that

	isGiven   bool      // it is in --server. An announced address may be unreachable for all clients
	downSince time.Time // since when a given address accepts no connection; else zero
}

// isDue reports whether p gets an attempt in any case.
func (p *peer) isDue() bool { return p.failure == nil || time.Since(p.failedAt) >= peerRetry }

// allowRetry is called between reports, so that one report waits only once for an address. A refusal is not repeated early:
// the server logs each one.
func (p *peer) allowRetry() { p.mayRetry = p.isSilent() }

// isSilent reports whether the latest attempt has failed without a definite answer.
func (p *peer) isSilent() bool {
	return p.failure != nil && (p.failure.Cause == doctor.TraceUnanswered || p.failure.Cause == doctor.TraceUnreachable)
}

// trace connects if necessary, and returns the traces that have arrived. It sets p.failure.
func (p *peer) trace(ctx context.Context, subj string) (traces []doctor.Trace) {
	p.failure, p.mayRetry = nil, false
	err := p.open(ctx)
	if err == nil {
		traces, err = p.tracer.trace(ctx, subj)
	}
	if err == nil {
		return traces
	}
	p.fail(ctx, err)
	p.close()
	if errors.Is(ctx.Err(), context.Canceled) { // the attempt has not had its full time
		p.allowRetry()
		return nil
	}
	return traces
}

// open does nothing if p has a connection.
func (p *peer) open(ctx context.Context) error {
	if p.tracer != nil {
		return nil
	}
	sub, err := p.connect(ctx)
	if err != nil {
		return err
	}
	p.serverName, p.hangs, p.mayHang = sub.Status().ServerName, false, false
	if p.tracer, err = newTracer(sub, p.inboxPrefix); err != nil {
		return err
	}
	p.cluster = p.tracer.client.ServerCluster()
	return nil
}

// fail records the error of an attempt with ctx. Call it before close.
func (p *peer) fail(ctx context.Context, err error) {
	p.failure, p.failedAt = p.explain(err), time.Now()
	hasTimedOut := ctx.Err() != nil || strings.Contains(err.Error(), noInfo)
	p.mayHang = p.mayHang || p.tracer == nil && hasTimedOut
}

// explain returns the failure for an error of open or of a trace. Call it before close.
func (p *peer) explain(err error) *doctor.TraceFailure {
	f := &doctor.TraceFailure{Cause: doctor.TraceUnanswered, Text: cli.Text(err), Address: p.address}
	_, isLoginRefused := errors.AsType[*subscriber.AuthError](err)
	_, isForbidden := errors.AsType[*subscriber.PermissionError](err)
	_, namesServer := errors.AsType[*subscriber.ConnectError](err)
	switch {
	case isLoginRefused:
		f.Cause = doctor.TraceLoginRefused
	case isForbidden:
		f.Cause = doctor.TraceForbidden
	case errors.Is(err, errNoTraces):
		f.Cause = doctor.TraceUnsupported
	case p.tracer == nil:
		f.Cause = doctor.TraceUnreachable
	case errors.Is(err, context.DeadlineExceeded):
		f.Text = "no answer to a trace within --timeout"
	}
	if p.address != "" && !namesServer {
		f.Text = p.address + ": " + f.Text
	}
	return f
}

func (p *peer) close() {
	if p.tracer != nil {
		_ = p.tracer.sub.Close() // an unsent trace is no loss
		p.tracer = nil
	}
}
