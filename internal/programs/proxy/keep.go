package proxy

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"vigil/connection"
	"vigil/internal/client/standby"
)

// tlsFailures keeps a stale connection while other servers answer, but TLS with them fails. The client could not connect
// to any of them, and its own server may still continue.
type tlsFailures struct {
	session *session
	noted   sync.Once

	mu        sync.Mutex
	byAddress map[string]error // of each server whose latest failure is one of TLS; guarded by mu
}

func isTLSFailure(err error) bool {
	_, isTLS := errors.AsType[*connection.TLSError](err)
	return isTLS || errors.Is(err, connection.ErrNoTLS)
}

// search returns a search that records its failures.
func (f *tlsFailures) search() standby.Search {
	d := f.session.proxy.dialer
	search := d.search()
	search.Try = func(ctx context.Context, t standby.Target) (*standby.Candidate, error) {
		ctx, cancel := context.WithTimeout(ctx, standby.MaxSearch) // the search itself may have no end
		defer cancel()
		next, err := d.try(ctx, t)
		if err != nil { // after a success, the connection must stay until the candidate is handled
			f.record(t, err)
		}
		return next, err
	}
	return search
}

func (f *tlsFailures) record(t standby.Target, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.byAddress, t.Address)
	if isTLSFailure(err) {
		f.byAddress[t.Address] = fmt.Errorf("%s answers, but cannot be used: %w", urlOf(t), err)
	}
}

// reason returns one of the failures, or nil.
func (f *tlsFailures) reason() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, err := range f.byAddress {
		return err
	}
	return nil
}

// mustKeep is standby.Stale.MustKeep. It notes the reason once.
func (f *tlsFailures) mustKeep(time.Time) bool {
	s, reason := f.session, f.reason()
	if reason == nil || s.proxy.stopping.Err() != nil {
		return false
	}
	f.noted.Do(func() {
		s.proxy.status.note(s.identity.Load().String(), fmt.Sprintf("the stale connection stays open: %v", reason))
	})
	return true
}
