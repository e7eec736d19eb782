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
