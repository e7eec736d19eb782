package subscriber

import (
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
	"vigil/subscriber/internal/jsclient"
)

func TestErrorFilter(t *testing.T) {
	const never = time.Duration(-1)
	noSpace := &jsapi.Error{Code: 503, ErrCode: 10023, Description: "insufficient resources"}
	noLeader := &jsapi.Error{Code: 503, ErrCode: 10008, Description: "JetStream system temporarily unavailable"}
	noResponders := &jsapi.Status{Kind: jsapi.Nobody}
	for _, c := range []struct {
		err         error
		hasPosition bool
		event, loop time.Duration
	}{
		{noSpace, false, 0, 0},
		{noSpace, true, reportAnswerAfter, reportErrorAfter},
		{ErrNoStream, false, 0, 0},
		{ErrNoStream, true, reportAnswerAfter, reportErrorAfter},
		{jsclient.ErrNoJetStream, true, reportErrorAfter, reportErrorAfter},
		{noLeader, false, 0, never},
		{jsapi.ErrAway, true, reportErrorAfter, never},
		{jsclient.ErrNoAnswer, true, jsapi.ElectionTimeout, never},
		{errNoConsumerAnswer, true, reportErrorAfter, reportErrorAfter},
		{refusedPullError("billing", noResponders, true), true, reportErrorAfter, never},
		{refusedPullError("billing", noResponders, false), true, reportErrorAfter, jsapi.ElectionTimeout},
	} {
		var f errorFilter
		event, loop := never, never
		for d := time.Duration(0); d < time.Minute; d += time.Second {
			emit, passOn := f.filter(&replayError{"orders", c.err}, c.hasPosition, time.Unix(1, 0).Add(d))
			if emit {
				event = d
			}
			if passOn {
				loop = d
			}
		}
		if event != c.event || loop != c.loop {
			t.Errorf("%v, position %t: last event after %v, loop error after %v; want %v and %v", c.err, c.hasPosition, event, loop, c.event, c.loop)
		}
	}
}
