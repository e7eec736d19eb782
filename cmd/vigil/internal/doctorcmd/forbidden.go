package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"vigil/internal/doctor"
)

// forbiddenError is the error of ask if the user has no permission for the request.
type forbiddenError struct{ error }

// forbiddenRequests remembers the requests that the server has refused, because it logs a violation for each repetition.
type forbiddenRequests struct {
	rules     string   // the permissions with which they were refused
	bySubject sync.Map // the errors
}

// askOnce returns an Ask that repeats a refused request only after the user's permissions have changed. user may be nil.
// Goroutines can use the Ask at the same time, but only one may call askOnce.
func (f *forbiddenRequests) askOnce(ask doctor.Ask, user *doctor.User) doctor.Ask {
	if rules := rulesText(permissionsOf(user).Publish); user != nil && rules != f.rules {
		f.rules = rules
		f.bySubject.Clear()
	}
	return func(ctx context.Context, m doctor.Message) ([][]byte, error) {
		if err, isKnown := f.bySubject.Load(m.Subject); isKnown {
			return nil, err.(error)
		}
		answers, err := ask(ctx, m)
		if _, isForbidden := errors.AsType[forbiddenError](err); isForbidden {
			f.bySubject.Store(m.Subject, err)
		}
		return answers, err
	}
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
