package monitor

import (
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"

	"vigil/broker/internal/service"
	"vigil/internal/testenv"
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
func (hugeSource) StreamProblem() (string, bool)    { return "", false }

func (hugeSource) Streams(q service.StreamQuery) *service.StreamReport {
	return &service.StreamReport{TooLong: q.Consumers && q.MaxLength > 0 && q.MaxLength < maxAnswer}
}

func TestLongAnswersAreRefused(t *testing.T) {
	testenv.NeedAll(t)
	m := New(Server{JetStream: true}, hugeSource{name: strings.Repeat("x", 1<<20)})
	handler := m.HTTPServer(nil, slog.New(slog.DiscardHandler), nil).handler()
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

// fullSource fills the space of /jsz to the last byte. Its connections are too long for /connz and /leafz.
type fullSource struct{ hugeSource }

func (fullSource) Streams(q service.StreamQuery) *service.StreamReport {
	r := &service.StreamReport{Accounts: make([]service.AccountReport, 1)}
	r.Accounts[0].Name = strings.Repeat("x", int(q.MaxLength-service.EncodedLength(r)))
	return r
}

func (s fullSource) Conns(string, bool, bool) []*Conn {
	const n = math.MaxInt64
	c := &Conn{Name: s.name[:4000], IP: "2001:db8:1111:2222:3333:4444:5555:6666", Start: now(), LastActivity: now(), Stop: new(now()),
		CID: n, InMsgs: n, OutMsgs: n, InBytes: n, OutBytes: n, Stalls: n, Unheard: n, Unanswered: n}
	return slices.Repeat([]*Conn{c}, 10_000)
}

func (s fullSource) Leaves() []Leaf {
	return slices.Repeat([]Leaf{{Conn: &Conn{Name: s.name}}}, hugeCount)
}

func TestFullAnswersPassTheLastCheck(t *testing.T) {
	testenv.NeedAll(t)
	name := strings.Repeat("x", 1<<20)
	m := New(Server{ID: name[:56], Name: name[:5000], JetStream: true}, fullSource{hugeSource{name: name}})
	for _, request := range []string{"JSZ", "CONNZ"} {
		answer := m.Reply(request, `{"limit":10000}`, Requester{})
		if len(answer) > maxAnswer || len(answer) < maxAnswer/100*98 {
			t.Errorf("%s has %d bytes", request, len(answer))
		}
	}
	if _, err := m.leafz(nil); err != errTooLong {
		t.Errorf("/leafz with long names: %v", err)
	}
}

func TestLongListsOfAccountsAreNotEncoded(t *testing.T) {
	m := New(Server{}, hugeSource{name: strings.Repeat("x", 1<<20)})
	for request, payload := range map[string]string{"ACCOUNTZ": "", StatzRequest: `{"include_unused":true}`} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		answer := m.Reply(request, payload, Requester{})
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > maxAnswer/4 || !strings.Contains(string(answer), errTooLong.Error()) {
			t.Errorf("%s allocates %d bytes: %.400s", request, allocated, answer)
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
