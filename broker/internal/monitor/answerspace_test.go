package monitor

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"vigil/broker/internal/service"
)

// hugeSource has more streams, subscriptions of leaf nodes and names of accounts than fit into an answer.
type hugeSource struct {
	streamSource
	name string
}

const hugeCount = 33

func (s hugeSource) Accounts() []*Account {
	return slices.Repeat([]*Account{{Account: s.name}}, hugeCount)
}

func (s hugeSource) Leaves() []Leaf {
	subs := func(int) []Sub { return []Sub{{Subject: s.name}} }
	return slices.Repeat([]Leaf{{Account: "A", Conn: &Conn{SomeSubs: subs}}}, hugeCount)
}

func (hugeSource) Conns(string, bool, bool) []*Conn { return nil }

func (hugeSource) Streams(q service.StreamQuery) *service.StreamReport {
	return &service.StreamReport{TooLong: q.Consumers && q.MaxLength == maxAnswer}
}

func TestLongAnswersAreRefused(t *testing.T) {
	m := New(Server{JetStream: true}, hugeSource{name: strings.Repeat("x", 1<<20)})
	handler := m.HTTPServer(nil, slog.New(slog.DiscardHandler)).handler()
	for path, want := range map[string]int{
		"/jsz?consumers=1": http.StatusBadRequest, "/leafz?subs=1": http.StatusBadRequest, "/accountz": http.StatusBadRequest,
		"/jsz?streams=1": http.StatusOK, "/leafz": http.StatusOK, "/status.json": http.StatusOK,
	} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if w.Code != want || want != http.StatusOK && !strings.Contains(w.Body.String(), errTooLong.Error()) {
			t.Errorf("%s: %d %.200s", path, w.Code, w.Body)
		}
	}
	for name, payload := range map[string]string{
		"JSZ": `{"consumer":true}`, AccountStreamsRequest: `{"consumer":true,"account":"A"}`, "LEAFZ": `{"subscriptions":true}`, "ACCOUNTZ": "",
	} {
		if answer := string(m.Reply(name, payload, Requester{})); !strings.Contains(answer, errTooLong.Error()) {
			t.Errorf("%s: %.400s", name, answer)
		}
	}
}

func TestIndentationStaysWithinTheLimit(t *testing.T) {
	const depth = 1000
	text := strings.Repeat("[", depth) + strings.Repeat("0,", maxAnswer/depth/2) + "0" + strings.Repeat("]", depth)
	if got := indent([]byte(text)); string(got) != text {
		t.Errorf("the answer has %d bytes", len(got))
	}
}
