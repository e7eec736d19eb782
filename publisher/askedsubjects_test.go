package publisher

import (
	"strconv"
	"testing"
	"time"
)

func TestMillionSubjectsNeedFewLookups(t *testing.T) {
	var a askedSubjects
	now, lookups := time.Unix(1000, 0), 0
	a.expire(0, now)
	for _, step := range []struct{ prefix, filter string }{{"a.b.", "a.b.>"}, {"a.bc.", "a.>"}, {"a.", "a.>"}, {"", ">"}} {
		for n := range 250_000 {
			if subj := step.prefix + strconv.Itoa(n); !a.covers(subj) {
				lookups++
				if filter := a.widen([]string{subj}, now); filter != "" {
					a.addFilter(filter)
				} else {
					a.add(map[string]bool{subj: false}, nil, now)
				}
			}
			if lookups > maxSingleLookups+3 {
				t.Fatalf("%d lookups: %+v", lookups, a)
			}
		}
		if a.filter != step.filter {
			t.Errorf("%+v: the last filter is %s", step, a.filter)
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
		a.expire(0, now)
		answers := map[string]bool{}
		if tc.result == nil {
			answers["a"] = false
		}
		a.add(answers, tc.result, now)
		later, reconnected := a, a
		a.expire(0, now.Add(time.Second))
		later.expire(0, now.Add(lookupLifetime))
		reconnected.expire(1, now)
		if !a.covers("a") || later.covers("a") != tc.isLasting || reconnected.covers("a") != tc.isForOthers {
			t.Errorf("%+v: at first %+v, later %+v, after a reconnect %+v", tc, a, later, reconnected)
		}
	}
}

func TestNarrowTriesSharedPrefixesOnce(t *testing.T) {
	var a askedSubjects
	now := time.Unix(1000, 0)
	a.expire(0, now)
	for n := range maxSingleLookups + 1 {
		a.exact[strconv.Itoa(n)] = true
	}
	for _, want := range []string{"a.", "a.b.", ""} {
		got := a.narrow([]string{"1.x", "2.x", "a.b.1.x", "a.b.2.x"})
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	a.prefixes["a.b."] = true
	if !a.covers("a.b.3") || a.covers("a.b") || a.covers("a.bc.3") {
		t.Error("the prefix does not cover the same subjects as a.b.>")
	}
	for n := range 2 * maxPrefixes {
		a.narrow([]string{strconv.Itoa(n) + ".x", strconv.Itoa(n) + ".y"})
	}
	if len(a.prefixes) != maxPrefixes {
		t.Errorf("%d lookups", len(a.prefixes))
	}
	a.expire(0, now.Add(lookupLifetime))
	if a.covers("a.b.3") {
		t.Error("the prefix has not expired")
	}
}
