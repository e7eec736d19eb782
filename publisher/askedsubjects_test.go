package publisher

import (
	"strconv"
	"testing"
	"time"
)

func TestMillionSubjectsNeedFewLookups(t *testing.T) {
	var a askedSubjects
	for _, step := range []struct{ prefix, filter string }{{"a.b.", "a.b.>"}, {"a.bc.", "a.>"}, {"a.", "a.>"}, {"", ">"}} {
		for n := range 250_000 {
			if subj := step.prefix + strconv.Itoa(n); !a.covers(subj) {
				a.add(a.nextFilter([]string{subj}), nil, time.Time{})
			}
			if len(a.filters) > maxSingleLookups+3 {
				t.Fatalf("lookups: %q", a.filters)
			}
		}
		if last := a.filters[len(a.filters)-1]; last != step.filter {
			t.Errorf("%+v: the last filter is %s", step, last)
		}
	}
}

func TestResultOfALookupExpires(t *testing.T) {
	for _, tc := range []struct {
		result                 error
		isLasting, isForOthers bool // it outlasts lookupLifetime; it applies to the next connection
	}{{nil, false, true}, {errLookupFailed, false, false}, {errNoAPI, true, false}} {
		now := time.Unix(1000, 0)
		var a askedSubjects
		a.add("a", tc.result, now)
		later, reconnected := a, a
		a.expire(0, now.Add(time.Second))
		later.expire(0, now.Add(lookupLifetime))
		reconnected.expire(1, now)
		if !a.covers("a") || later.covers("a") != tc.isLasting || reconnected.covers("a") != tc.isForOthers {
			t.Errorf("%+v: at first %+v, later %+v, after a reconnect %+v", tc, a, later, reconnected)
		}
	}
}
