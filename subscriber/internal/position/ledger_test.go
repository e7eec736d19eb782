package position

import (
	"testing"

	"vigil/internal/protocol/jsapi"
)

func TestSettle(t *testing.T) {
	intact := &jsapi.StreamState{FirstSeq: 1, LastSeq: 30, Messages: 30}
	shortened := &jsapi.StreamState{FirstSeq: 15, LastSeq: 30, Messages: 16}
	twoHoles := &jsapi.StreamState{FirstSeq: 1, LastSeq: 30, Messages: 28}
	holesOutside := &jsapi.StreamState{FirstSeq: 1, LastSeq: 30, Messages: 28, Deleted: []uint64{10, 21}}
	for name, c := range map[string]struct {
		kind   gapKind
		state  *jsapi.StreamState
		proved uint64
		want   verdict
	}{
		"other subjects":           {mayBeOurs, intact, 0, verdict{}},
		"a wrong announcement":     {mayBeOurs, intact, 3, verdict{}},
		"holes elsewhere":          {mayBeOurs, holesOutside, 0, verdict{}},
		"holes anywhere":           {mayBeOurs, twoHoles, 0, verdict{suspected: 2, isUnknown: true}},
		"one announced hole":       {mayBeOurs, twoHoles, 1, verdict{removed: 1, suspected: 1, isUnknown: true}},
		"a limit":                  {mayBeOurs, shortened, 0, verdict{suspected: 4, isUnknown: true}},
		"a limit, announced":       {mayBeOurs, shortened, 1, verdict{removed: 4}},
		"a limit and a full queue": {overrun, shortened, 0, verdict{removed: 4}},
		"old holes":                {mayBeOld, twoHoles, 0, verdict{suspected: 2}},
		"another program's":        {mayBeUnseen, shortened, 3, verdict{isUnknown: true}},
		"all subjects":             {allRemoved, nil, 0, verdict{removed: 10}},
		"the end of a backlog":     {allOurs, shortened, 0, verdict{removed: 4}},
		"no answer":                {mayBeOurs, nil, 0, verdict{isUnknown: true}},
		"a lost end":               {mayBeOurs, &jsapi.StreamState{FirstSeq: 1, LastSeq: 19, Messages: 19}, 0, verdict{isUnknown: true}},
	} {
		if got := settle([]gap{{11, 20, 10, c.kind}}, c.state, c.proved); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestAccountHasFewGaps(t *testing.T) {
	const messages = 100_000
	var a ledger
	for seq := uint64(1); seq < 2*messages; seq += 2 {
		a.pass(seq, mayBeOurs)
		a.pass(seq+1, noneOfOurs)
	}
	if len(a.open) > maxOpenGaps {
		t.Errorf("%d gaps are open", len(a.open))
	}
	a.addProof(1)
	a.beginCheck()
	a.endCheck(&jsapi.StreamState{LastSeq: 2 * messages})
	if a.loss != (loss{dropped: messages}) || a.hasGaps() {
		t.Errorf("%+v", a)
	}
}
