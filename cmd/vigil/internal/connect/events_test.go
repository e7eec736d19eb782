package connect

import (
	"strings"
	"testing"

	"vigil/subscriber"
)

func TestServerErrorIsPrintedOnce(t *testing.T) {
	serverError := func(text string) subscriber.Event {
		return subscriber.Event{Kind: subscriber.EventServerError, Server: "a", Err: &subscriber.ServerError{Text: text}}
	}
	lost := func(cause subscriber.Cause, text string) subscriber.Event {
		return subscriber.Event{Kind: subscriber.EventLost, Server: "a", Loss: &subscriber.Loss{Cause: cause, Text: text}}
	}
	const stale = "Stale Connection"
	for want, events := range map[string][]subscriber.Event{
		"lost: a: server error: 'Stale Connection'":                   {serverError(stale), lost(subscriber.CauseServerError, stale)},
		"server error: a: 'Stale Connection'|lost: a: closed by peer": {serverError(stale), lost(subscriber.CauseClosed, "")},
		"server error: a: 'Stale Connection'":                         {serverError(stale), {Kind: subscriber.EventClosed}},
		"server error: a: 'Invalid Subject'":                          {serverError("Invalid Subject")},
	} {
		var selector eventSelector
		var lines []string
		for _, e := range events {
			for _, selected := range selector.add(e) {
				lines = append(lines, selected.String())
			}
		}
		if got := strings.Join(lines, "|"); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}
