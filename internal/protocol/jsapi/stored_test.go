package jsapi

import (
	"math/rand/v2"
	"testing"
)

const usualAnswer = `{"stream":"ORDERS","seq":17}`

func checkLikeJSON(t *testing.T, answer []byte) {
	got, isUsual := parseUsualStored(answer)
	if want, ok := parseAnyStored(answer); isUsual && (!ok || got != want) {
		t.Errorf("%q: got %+v; package json has %+v, %v", answer, got, want, ok)
	}
}

func TestUsualAnswerIsParsedLikeJSON(t *testing.T) {
	if _, ok := parseUsualStored([]byte(usualAnswer)); !ok {
		t.Error("the usual answer takes the slow path")
	}
	rng := rand.New(rand.NewPCG(1, 1))
	for range 20_000 {
		answer := []byte(usualAnswer)
		answer[rng.IntN(len(answer))] = byte(rng.IntN(256))
		checkLikeJSON(t, answer)
	}
}

func FuzzParseStored(f *testing.F) {
	f.Add([]byte(usualAnswer))
	f.Add([]byte(`{"stream":"A","domain":"hub","seq":1,"duplicate":true}`))
	f.Fuzz(checkLikeJSON)
}

func TestOnlyAnAckWithASequenceProvesStorage(t *testing.T) {
	for answer, want := range map[string]string{
		usualAnswer: "stored",
		`{"stream":"A", "domain":"hub", "seq":1,"duplicate": true}`:    "stored",
		`{"stream":"A", "seq":0,"duplicate": true}`:                    "temporary",
		`{"error":{"code":429,"err_code":10167},"stream":"A","seq":0}`: "temporary",
		`{"error":{"code":503},"stream":"A","seq":0}`:                  "temporary",
		`{"error":{"code":400,"err_code":10071},"stream":"A","seq":0}`: "final",
		`{"error":{"code":400,"err_code":10002}}`:                      "final",
		`{"stream":"video"}`:     "foreign",
		`{"seq":1}`:              "foreign",
		`{"error":{"code":500}}`: "foreign",
		`ok`:                     "foreign",
	} {
		s, ok := ParseStored([]byte(answer))
		got := "final"
		switch {
		case !ok:
			got = "foreign"
		case s.Error == nil:
			got = "stored"
		case IsTemporary(s.Error):
			got = "temporary"
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", answer, got, want)
		}
	}
}

func TestSubjectsHint(t *testing.T) {
	for list, want := range map[string]string{
		``:               "",
		`{"streams":[]}`: "",
		`{"streams":[{"config":{"subjects":["a"]}},{"config":{"subjects":["orders.>"]}}]}`: `; streams hold "orders.>", "a"`,
		`{"streams":[{"config":{"subjects":["a","b","c","d","e","o"]}}]}`:                  `; streams hold "o", "a", "b", "c", "d" and more, see 'vigil stream ls'`,
	} {
		if got := SubjectsHint([]byte(list), "order.new"); got != want {
			t.Errorf("%s: got %q, want %q", list, got, want)
		}
	}
}
