package delivery

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"vigil/internal/protocol/subject"
	"vigil/internal/protocol/wire"
)

// Answers reach the matching subscriptions, also while these change during a series.
func TestSeriesOfAnswers(t *testing.T) {
	patterns := []string{"in.a.*", "in.b.*", "in.a.%d", "in.*.%d", "*.a.%d", "in.a.%d.>", "in.>"}
	r := rand.New(rand.NewPCG(1, 0))
	a, conn := newTestAccount(), new(recordingConn)
	client := addClient(t, a, 1, connectLine)
	client.useConn(conn)
	p := &testClient{parser: wire.Parser{Side: wire.FromParticipant}}
	p.Init(2, KindParticipant, p, &Grant{Table: a.table}, false)
	p.useConn(discardConn{})
	shared := 0
	for round := range 300 {
		subs := []string{"in.a.*", strings.ReplaceAll(patterns[r.IntN(len(patterns))], "%d", fmt.Sprint(round*10+r.IntN(10)))}
		client.feed(t, fmt.Sprintf("UNSUB 0\r\nUNSUB 1\r\nSUB %s 0\r\nSUB %s 1\r\n", subs[0], subs[1]))
		for i := range 10 {
			to := fmt.Sprint([]string{"in.b.", "in.a.x.", "in.a."}[min(r.IntN(30), 2)], round*10+i)
			before := len(conn.String())
			p.feed(t, fmt.Sprintf("MSG %s %s 0\r\n\r\n", to, to))
			got := conn.String()[before:]
			for sid, pattern := range subs {
				if strings.Contains(got, fmt.Sprintf("MSG %s %d 0\r\n", to, sid)) != subject.Match(pattern, []byte(to)) {
					t.Fatalf("an answer to %s with the subscriptions %q: the client has got %q", to, subs, got)
				}
			}
			if u := p.publish.uncached; u != nil && u.series.tableVersion != nil {
				shared++
			}
		}
	}
	if shared == 0 {
		t.Error("no answers have shared a route")
	}
}
