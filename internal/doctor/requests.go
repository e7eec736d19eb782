package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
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

// ForbiddenError is the error of an [Ask] if the login lacks a permission for the request.
type ForbiddenError struct {
	Text    string
	Subject string // of the request; "" if the login may not subscribe to the inbox for the answers
}

func (e *ForbiddenError) Error() string { return e.Text }

const allowSubject = "allow this login to publish to "

// missingPermission returns the remedy for a ForbiddenError, and "" for other errors.
func missingPermission(err error) string {
	e, isForbidden := errors.AsType[*ForbiddenError](err)
	switch {
	case !isForbidden:
		return ""
	case e.Subject == "":
		return "pass --inbox-prefix with a prefix to which this login may subscribe"
	}
	if e.Subject == StreamListAPI { // the next request needs the second one
		return allowSubject + StreamListAPI + " and " + ConsumerListAPI + "*"
	}
	tokens := strings.Split(e.Subject, ".")
	if strings.HasPrefix(e.Subject, "$SYS.REQ.SERVER.") && len(tokens[3]) == keyLength { // a restart changes the server's ID
		tokens[3] = "*"
	}
	return allowSubject + printableUpTo(strings.Join(tokens, "."), maxLabel)
}

// remedyForRefusal returns the remedy for the first refused request to the servers' monitoring, or "".
func (l *requestLog) remedyForRefusal() string {
	for _, r := range l.failures() {
		if remedy := missingPermission(r.err); remedy != "" && r.name != userRequest {
			return remedy
		}
	}
	return ""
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
