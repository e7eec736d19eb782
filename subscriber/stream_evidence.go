package subscriber

import (
	"context"
	"errors"
	"time"

	"vigil/internal/base/wait"
	"vigil/internal/protocol/jsapi"
	"vigil/subscriber/internal/jsclient"
	"vigil/subscriber/internal/position"
)

// evidence implements position.Evidence. Only the goroutine that starts the consumers uses it.
type evidence struct {
	// Each start sets these.
	ctx    context.Context
	caller jsclient.Caller
	source *jsclient.Source
	stream *jsapi.Stream

	hasLostAnswer bool // until the next consumer starts
	// The login lacks these permissions, and the server would log each attempt.
	refusesMessages, refusesConsumers bool
}

// inquire runs q. It returns an error only if the start must end.
func (r *streamReader) inquire(ctx context.Context, caller jsclient.Caller, stream *jsapi.Stream, q *position.Inquiry) error {
	e := &r.evidence
	e.ctx, e.caller, e.source, e.stream = ctx, caller, &r.source, stream
	if err := q.Run(e); errors.Is(err, jsclient.ErrLost) || err != nil && ctx.Err() != nil {
		return err
	}
	return nil
}

// unlessRefused makes a request, and remembers its refusal.
func unlessRefused[T jsapi.Message | position.TimePlace](isRefused *bool, request func() (T, error)) (result T, err error) {
	if !*isRefused {
		result, err = request()
		_, *isRefused = errors.AsType[*PermissionError](err)
	}
	if *isRefused {
		err = position.ErrRefused
	}
	return result, err
}

func (e *evidence) Message(seq uint64) (jsapi.Message, error) {
	m, err := unlessRefused(&e.refusesMessages, func() (jsapi.Message, error) { return e.source.Message(e.ctx, e.caller, e.stream.Config.Name, seq) })
	e.hasLostAnswer = errors.Is(err, jsclient.ErrLost)
	return m, err
}

func (e *evidence) FirstMessageFrom(t time.Time) (jsapi.Message, error) {
	return unlessRefused(&e.refusesMessages, func() (jsapi.Message, error) {
		return e.source.FirstMessageFrom(e.ctx, e.caller, e.stream.Config.Name, t)
	})
}

func (e *evidence) PlaceOf(t time.Time) (position.TimePlace, error) {
	return unlessRefused(&e.refusesConsumers, func() (position.TimePlace, error) { return e.source.StartAt(e.ctx, e.caller, e.stream, t) })
}

func (e *evidence) MayGet(size uint64) bool { return e.source.Client.MayGet(size) }
func (e *evidence) HasLostAnswer() bool     { return e.hasLostAnswer }

const aheadCheckInterval = 2 * time.Second

// read is mode.read. Meanwhile, it watches a consumer that seems ahead of its replicated stream.
func (r *streamReader) read(lost <-chan struct{}) error {
	var side sideChecks
	r.mu.Lock()
	seemsAhead, _ := r.identity.Ahead()
	r.mu.Unlock()
	if seemsAhead {
		side.start(r.ctx, r.watchAhead)
	}
	err := r.mode.read(lost)
	side.stop() // not deferred: see run
	return err
}

func (r *streamReader) watchAhead(ctx context.Context) {
	for seemsAhead := true; seemsAhead && ctx.Err() == nil; r.pause(r.ctx, aheadCheckInterval, ctx.Done()) {
		stream := r.streamAtNewInbox(ctx)
		if stream == nil {
			continue
		}
		r.mu.Lock()
		if err := r.identity.CheckAhead(stream, time.Now()); err != nil {
			r.emitFailed(&replayError{r.sub.subject, err})
		}
		seemsAhead, _ = r.identity.Ahead()
		if !seemsAhead && r.opts.isWorkers { // the next start checks whether the stream has got there with new jobs
			r.health.end()
			wait.Signal(r.wake)
		}
		r.mu.Unlock()
	}
}
