package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
)

// requestLog records each request of a snapshot that gets no complete answer. All queries send through it, so a
// caller that ignores an error cannot make the result OK. Goroutines can use it at the same time. A nil log is empty.
type requestLog struct {
	mu     sync.Mutex
	failed map[string]error // by the request's subject, or its name in the monitoring
}

type failedRequest struct {
	name string
	err  error
}

// log returns the log of s. Only one goroutine may call it at a time.
func (s *Snapshot) log() *requestLog {
	s.requests = cmp.Or(s.requests, new(requestLog))
	return s.requests
}

func (l *requestLog) add(name string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed == nil {
		l.failed = make(map[string]error)
	}
	l.failed[name] = err
}

func (l *requestLog) failures() (all []failedRequest) {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(l.failed)) {
		all = append(all, failedRequest{name, l.failed[name]})
	}
	return all
}

// watchAsk returns an Ask that records its failures. "No responders" is a complete answer: the server lacks that feature.
func (l *requestLog) watchAsk(ask Ask) Ask {
	return func(ctx context.Context, m Message) ([][]byte, error) {
		replies, err := ask(ctx, m)
		failure := err
		if m.mayBeIgnored {
			failure = nil
		}
		for _, reply := range replies {
			failure = cmp.Or(failure, checkReply(reply))
		}
		if failure != nil {
			l.add(m.Subject, failure)
		}
		return replies, err
	}
}

// checkReply returns an error if a reply is cut short, or is a refusal.
func checkReply(reply []byte) error {
	var answer struct {
		Error *apiError `json:"error"`
	}
	if err := json.Unmarshal(reply, &answer); err != nil {
		return errors.New("it is not complete")
	}
	if answer.Error != nil && !answer.Error.meansNothingIsThere() {
		return answer.Error
	}
	return nil
}

// watchQuerier returns a querier that records its failures. Vigil's broker does not know the requests for features that it lacks.
func (l *requestLog) watchQuerier(query querier) querier {
	return func(ctx context.Context, r request, answer any) (string, error) {
		software, err := query(ctx, r, answer)
		if err != nil && (software != vigilSoftware || !errors.Is(err, errUnsupported)) {
			l.add(r.name, err)
		}
		return software, err
	}
}
