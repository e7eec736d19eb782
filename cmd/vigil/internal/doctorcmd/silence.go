package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"path"
	"strings"
	"sync"
	"time"

	"vigil/internal/base/wait"
	"vigil/internal/doctor"
	"vigil/internal/overdue"
)

// silence ends the requests to a server that shows no sign of life. A server may need long for a list of its
// clients. So while an answer is late, the doctor also sends cheap requests, and their answers count as signs of life.
// Goroutines can use it at the same time.
type silence struct {
	limit    time.Duration
	silent   sync.Map // the keys of the servers that have reached the limit
	answered sync.Map // the IDs of the servers that have answered over NATS
}

// errSilent is the beginning of the error for a server that has reached the limit.
var errSilent = errors.New("no sign of life")

func (s *silence) err() error { return fmt.Errorf("%w for %v", errSilent, s.limit) }

// forget gives the silent servers another chance. Until then, requests to them fail at once, so that one report waits
// only once for a server.
func (s *silence) forget() {
	s.silent.Clear()
	s.answered.Clear()
}

// afterFunc starts a timer that calls f after d.
type afterFunc func(d time.Duration, f func()) (stop func())

func plainTimer(d time.Duration, f func()) (stop func()) {
	timer := time.AfterFunc(d, f)
	return func() { timer.Stop() }
}

// requestWatch cancels one request if its server is silent.
type requestWatch struct {
	// Fixed after construction.
	ctx        context.Context // for the request
	cancel     context.CancelCauseFunc
	startTimer func() (stop func())

	mu sync.Mutex

	// Guarded by mu.
	stopTimer func()
}

// watch begins to watch a request to the server key. isAlive sends a cheap request and reports whether it was
// answered; it may be nil. The caller must call end.
func (s *silence) watch(ctx context.Context, key string, after afterFunc, isAlive func(context.Context) bool) (*requestWatch, error) {
	if _, isSilent := s.silent.Load(key); isSilent {
		return nil, s.err()
	}
	w := &requestWatch{}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	w.startTimer = func() func() {
		return after(s.limit, func() {
			s.silent.Store(key, true)
			w.cancel(s.err())
		})
	}
	w.stopTimer = w.startTimer()
	if isAlive != nil {
		go func() { // ends with w.ctx; nothing waits for it
			for wait.For(w.ctx, s.limit/4) == nil {
				if isAlive(w.ctx) {
					w.progress()
				}
			}
		}()
	}
	return w, nil
}

// progress records a sign of life.
func (w *requestWatch) progress() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopTimer()
	if w.ctx.Err() == nil {
		w.stopTimer = w.startTimer()
	}
}

func (w *requestWatch) end() {
	w.cancel(nil)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopTimer()
}

// explain replaces the error of the request if the server's silence is the reason.
func (w *requestWatch) explain(err error) error {
	if cause := context.Cause(w.ctx); err != nil && errors.Is(cause, errSilent) {
		return cause
	}
	return err
}

// watchedAsk returns an Ask that ends the requests to a silent server, and those that JetStream does not answer.
// On a slow link, its timer waits for the data that is arriving.
//
// On a slow route, a long answer delays all later ones, and the doctor cannot see it arrive. So a server first gets a
// cheap request. If it answers that, its other requests have no limit of silence.
func (s *silence) watchedAsk(conn overdue.Conn, ask doctor.Ask) doctor.Ask {
	after := func(d time.Duration, f func()) func() { return overdue.AfterFunc(conn, d, f) }
	askWithLimit := func(ctx context.Context, ask doctor.Ask, m doctor.Message, isAlive func(context.Context) bool) ([][]byte, error) {
		w, err := s.watch(ctx, m.Subject, after, isAlive)
		if err != nil {
			return nil, err
		}
		defer w.end()
		answers, err := ask(w.ctx, m)
		return answers, w.explain(err)
	}
	return func(ctx context.Context, m doctor.Message) ([][]byte, error) {
		if strings.HasPrefix(m.Subject, doctor.ConsumerListAPI) { // a copy of the longer list of streams could fill a slow route
			return askWithLimit(ctx, askAgainAfter(s.limit/2, after, ask), m, nil)
		}
		if strings.HasPrefix(m.Subject, "$JS.") {
			return askWithLimit(ctx, ask, m, nil)
		}
		rest, isForServers := strings.CutPrefix(m.Subject, serverRequests)
		id, _, _ := strings.Cut(rest, ".")
		if _, hasAnswered := s.answered.Load(id); isForServers && id != "PING" && !hasAnswered {
			_, err := askWithLimit(ctx, ask, doctor.Message{Subject: serverRequests + id + ".VARZ"}, func(ctx context.Context) bool {
				_, err := ask(ctx, doctor.Message{Subject: serverRequests + id + ".STATSZ"}) // nats-server has a separate queue for STATSZ
				return err == nil
			})
			if errors.Is(err, errSilent) {
				return nil, err
			}
			s.answered.Store(id, true)
		}
		return ask(ctx, m)
	}
}

// askAgainAfter returns an Ask that sends a second copy of a request without an answer, and returns the first result.
// A cluster delays a list by 4 s if it is just creating or deleting an element. The next list is mostly complete at once.
func askAgainAfter(d time.Duration, after afterFunc, ask doctor.Ask) doctor.Ask {
	type result struct {
		answers [][]byte
		err     error
	}
	return func(ctx context.Context, m doctor.Message) ([][]byte, error) {
		results := make(chan result, 2)
		send := func() {
			go func() { // ends with ctx; nothing waits for the slower one
				answers, err := ask(ctx, m)
				results <- result{answers, err}
			}()
		}
		send()
		stop := after(d, send)
		defer stop()
		first := <-results
		return first.answers, first.err
	}
}

// serverRequests is the beginning of the subjects of monitoring requests. The ID of a server follows.
const serverRequests = "$SYS.REQ.SERVER."

// watchedTransport ends the HTTP requests to a silent server.
type watchedTransport struct {
	*http.Transport
	silence *silence
}

// RoundTrip implements http.RoundTripper.
func (t watchedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	cheap := *r.URL
	cheap.Path, cheap.RawPath, cheap.RawQuery = path.Join(path.Dir(r.URL.Path), "varz"), "", ""
	w, err := t.silence.watch(r.Context(), cheap.String(), plainTimer, func(ctx context.Context) bool {
		request := r.Clone(ctx)
		request.URL = &cheap
		response, err := t.Transport.RoundTrip(request)
		if err != nil {
			return false
		}
		defer response.Body.Close()
		_, _ = io.Copy(io.Discard, response.Body)                   // so that the connection can be used again
		return response.StatusCode < http.StatusInternalServerError // a proxy may answer for a dead server
	})
	if err != nil {
		return nil, err
	}
	response, err := t.Transport.RoundTrip(r.WithContext(httptrace.WithClientTrace(w.ctx, &httptrace.ClientTrace{
		DNSDone:           func(httptrace.DNSDoneInfo) { w.progress() },
		TLSHandshakeStart: w.progress,
		GotConn:           func(httptrace.GotConnInfo) { w.progress() },
	})))
	if err != nil {
		w.end()
		return nil, w.explain(err)
	}
	w.progress()
	response.Body = watchedBody{response.Body, w}
	return response, nil
}

// watchedBody counts the bytes of an answer as signs of life.
type watchedBody struct {
	io.ReadCloser
	watch *requestWatch
}

// Read implements io.Reader.
func (b watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.watch.progress()
	return n, b.watch.explain(err)
}

// Close implements io.Closer.
func (b watchedBody) Close() error {
	defer b.watch.end()
	return b.ReadCloser.Close()
}
