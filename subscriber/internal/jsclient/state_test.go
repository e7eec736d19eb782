package jsclient

import (
	"testing"
	"time"

	"vigil/internal/protocol/wire"
)

func TestParseState(t *testing.T) {
	const loaded = `{"delivered":{"consumer_seq":1,"stream_seq":1}}`
	c := New(nil, nil, "_INBOX", "")
	sentAt := c.epoch.Add(time.Minute)
	for name, tc := range map[string]struct {
		generation uint64
		answer     string
		isState    bool
	}{
		"a state":           {1, loaded, true},
		"another consumer":  {11, loaded, false},
		"a starting server": {1, `{"name":"d"}`, false},
	} {
		op := wire.Op{Subject: []byte(c.stateReply(tc.generation, sentAt)), Content: []byte(tc.answer + "\r\n")}
		state, at := c.ParseState(&op, 1)
		if (state != nil) != tc.isState || tc.isState && !at.Equal(sentAt) {
			t.Errorf("%s: got %v, requested at %v", name, state, at)
		}
	}
}
