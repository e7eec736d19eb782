package move

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
)

// scripted is a Requester with fixed answers. It repeats the last one.
type scripted struct {
	Requester
	answers []string
}

func (s *scripted) Request(context.Context, string, []byte) (*publisher.Msg, error) {
	answer := s.answers[0]
	if len(s.answers) > 1 {
		s.answers = s.answers[1:]
	}
	return &publisher.Msg{Data: []byte(answer)}, nil
}

func TestListIsComplete(t *testing.T) {
	const a, b = `{"config":{"name":"A"}}`, `{"config":{"name":"B"}}`
	const lacksB, both = `{"total":2,"streams":[` + a + `],"missing":["B"]}`, `{"total":2,"streams":[` + a + `,` + b + `]}`
	for _, c := range []struct {
		name    string
		answers []string
		err     string
	}{
		{"two pages", []string{`{"total":2,"streams":[` + a + `]}`, `{"total":2,"streams":[` + b + `]}`}, ""},
		{"a server is down", []string{lacksB}, "no answer for B"},
		{"an election", []string{lacksB, both}, ""},
		{"missing, but described", []string{`{"total":2,"streams":[` + a + `,` + b + `],"missing":["B"]}`}, ""},
		{"an empty page", []string{`{"total":2}`}, "0 of 2"},
		{"a deletion between pages", []string{`{"total":3,"streams":[` + a + `]}`, `{"total":2,"streams":[` + a + `]}`, both}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := brokertest.Start(t)
			conn, err := publisher.Connect(t.Context(), server.URL(), publisher.Config{Dial: server.Dial})
			testenv.Must(t, err)
			defer conn.Close()
			all, err := api{conn: &scripted{conn, c.answers}, timeout: time.Minute}.list(t.Context(), "STREAM.LIST")
			checkMoveError(t, c.name, err, c.err)
			if err == nil && (len(all.Streams) != 2 || all.Streams[1].Config.Name != "B") {
				t.Errorf("%s: got %+v, want A and B", c.name, all.Streams)
			}
		})
	}
}
