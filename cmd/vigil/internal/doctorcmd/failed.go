package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"vigil/internal/doctor"
)

// forbiddenError is the error of ask if the user has no permission for the request.
type forbiddenError struct{ error }

// failedRequests remembers the page's requests that were refused or got no answer. The server would log a violation for each
// repetition, or each refresh would wait.
type failedRequests struct {
	rules     string   // the permissions with which they were sent
	bySubject sync.Map // of *failure
}

type failure struct {
	err         error
	at          time.Time
	isRepeating atomic.Bool
}

// maxSilenceAge is how long an unanswered request counts. The next refresh may come much later, when the server answers again.
const maxSilenceAge = 15 * time.Second

// find returns the failure of a request, or nil.
func (f *failedRequests) find(subject string) *failure {
	known, _ := f.bySubject.Load(subject)
	last, _ := known.(*failure)
	if last != nil && errors.Is(last.err, errSilent) && time.Since(last.at) > maxSilenceAge {
		return nil
	}
	return last
}

// avoid returns an Ask for which these requests fail at once. It repeats a refused one after the user's permissions have
// changed, and an unanswered one in the background. user may be nil. Goroutines can use the Ask at the same time, but only one
// may call avoid.
func (f *failedRequests) avoid(ask doctor.Ask, user *doctor.User) doctor.Ask {
	if rules := rulesText(permissionsOf(user).Publish); user != nil && rules != f.rules {
		f.rules = rules
		f.bySubject.Clear()
	}
	return func(ctx context.Context, m doctor.Message) ([][]byte, error) {
		if last := f.find(m.Subject); last != nil {
			if errors.Is(last.err, errSilent) && last.isRepeating.CompareAndSwap(false, true) {
				go f.record(ctx, ask, m) // ends with the limit of silence; nothing waits for it
			}
			return nil, last.err
		}
		if err := context.Cause(ctx); err != nil {
			return nil, err
		}
		return f.record(ctx, ask, m)
	}
}

// record sends a request, and remembers whether it fails. It ignores the end of ctx: a browser can give up before the limit
// of silence.
func (f *failedRequests) record(ctx context.Context, ask doctor.Ask, m doctor.Message) ([][]byte, error) {
	answers, err := ask(context.WithoutCancel(ctx), m)
	if _, isForbidden := errors.AsType[forbiddenError](err); isForbidden || errors.Is(err, errSilent) {
		f.bySubject.Store(m.Subject, &failure{err: err, at: time.Now()})
	} else {
		f.bySubject.Delete(m.Subject)
	}
	return answers, err
}

func permissionsOf(user *doctor.User) doctor.Permissions {
	if user == nil || user.Permissions == nil {
		return doctor.Permissions{}
	}
	return *user.Permissions
}

// rulesText returns a text for comparisons. A server sends the entries in any order.
func rulesText(s *doctor.Subjects) string {
	if s == nil {
		return "all"
	}
	return fmt.Sprintf("%q %q", slices.Sorted(slices.Values(s.Allow)), slices.Sorted(slices.Values(s.Deny)))
}
