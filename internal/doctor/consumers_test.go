package doctor

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

// unseenByEveryPage is the number of lines about permissions and mappings.
const unseenByEveryPage = 2

func withConsumers(t *testing.T, config string, consumers ...string) *Snapshot {
	return withStreams(t, `[{"name":"S","config":{"subjects":["pos.>"]`+config+`},"consumer_detail":[`+strings.Join(consumers, ",")+`]}]`)
}

func TestWrongFilterIsNamed(t *testing.T) {
	const audit = `{"name":"audit","num_waiting":1,"num_pending":2}`
	const mapper = `{"name":"mapper","num_waiting":1,"config":{"filter_subject":"pos.*.gps"}}`
	for _, s := range []*Snapshot{withConsumers(t, "", audit, mapper), withConsumers(t, "", mapper)} {
		s.Servers[0].Statistics = &Statistics{Start: s.At.Add(-time.Second)}
		r := Diagnose("pos.v1", "", s, nil)
		text := r.Text()
		isNamed := strings.Contains(text, "consumer mapper of stream S reads pos.*.gps, not pos.v1: the subject has one token fewer")
		if !isNamed || !strings.Contains(text, "mapper (backlog 0, only pos.*.gps)") || strings.Contains(text, "heartbeat") || strings.Contains(text, "nats consumer") {
			t.Error(text)
		}
	}
}

func TestOrderedReaders(t *testing.T) {
	// The snapshot is from 03:04:05.
	reader := func(name, created, lastDelivery, filter string, requests int) string {
		return fmt.Sprintf(`{"name":%q,"created":"2026-01-02T%s:00Z","delivered":{"last_active":"2026-01-02T%s:00Z"},"num_pending":5,"num_waiting":%d,
			"config":{"filter_subject":%q,"ack_policy":"none","mem_storage":true}}`, name, created, lastDelivery, requests, filter)
	}
	old, successor := reader("old", "01:00", "03:02", "", 0), reader("new", "03:03", "03:04", "", 1)
	for name, tc := range map[string]struct {
		others []string
		want   Level
	}{
		"restarted":           {[]string{successor}, Note},
		"restarted twice":     {[]string{reader("second", "03:02", "03:03", "", 0), successor}, Note},
		"started before":      {[]string{reader("new", "03:01", "03:04", "", 1)}, Note},
		"dead or slow":        {nil, Warning},
		"with a working copy": {[]string{reader("copy", "01:01", "03:04", "", 1)}, Warning},
		"other filter":        {[]string{reader("new", "03:03", "03:04", "pos.v1", 1)}, Warning},
		"one of two returned": {[]string{reader("copy", "01:00", "03:01", "", 0), successor}, Warning},
	} {
		s := withConsumers(t, "", append(tc.others, old)...)
		r, page := Diagnose("pos.v1", "", s, nil), NewSurvey(s, nil).Overview("", 1)
		if r.Status != tc.want || page.Status != tc.want || tc.want == Warning && !strings.HasPrefix(r.Summary, "consumer old ") {
			t.Errorf("%s: the page has %q for:\n%s", name, page.Summary, r.Text())
		}
	}
}

func TestOrderedReadersThatStartTogether(t *testing.T) {
	const reader = `{"name":%q,"created":"2026-01-02T03:%sZ","delivered":{"last_active":"2026-01-02T03:%sZ"},"num_pending":5,"num_waiting":%d,
		"config":{"ack_policy":"none","mem_storage":true}}`
	s := withConsumers(t, "", fmt.Sprintf(reader, "billing", "02:00", "03:00", 0), fmt.Sprintf(reader, "search", "02:03", "04:05", 1))
	if r := Diagnose("pos.v1", "", s, nil); r.Status != Warning || !strings.HasPrefix(r.Summary, "consumer billing ") {
		t.Error(r.Text())
	}
}

// Between two calls of Fetch, a reader has only its inbox for replies.
func TestConnectedOrderedReaderIsNotReplaced(t *testing.T) {
	const config = `"num_pending":5,"config":{"ack_policy":"none","mem_storage":true}`
	for inbox, want := range map[string]Level{"_INBOX.oldProcess120000000001.*": Warning, "_INBOX.newProcess120000000001.*": Note} {
		s := withConsumers(t, "", `{"name":"oldProcess120000000002_1","created":"2026-01-02T03:00:00Z",`+config+`}`,
			`{"name":"newProcess120000000002_1","created":"2026-01-02T03:01:00Z","num_waiting":1,`+config+`}`)
		s.Servers[0].Clients = []Client{{CID: 1, Subs: []Subscription{{Subject: inbox}}}}
		if r := Diagnose("pos.v1", "", s, nil); r.Status != want {
			t.Errorf("%s:\n%s", inbox, r.Text())
		}
	}
}

func TestExpiringBacklogAndPause(t *testing.T) {
	s := withConsumers(t, `,"max_age":10000000000`, `{"name":"dead","num_pending":5}`, `{"name":"held","paused":true}`)
	o := NewSurvey(s, nil).Overview("", 1)
	if !strings.HasSuffix(o.Summary, ": 1 stuck consumer, 1 paused consumer") || !strings.Contains(o.Findings[0].Text, "max_age removes unread messages after 10.0 s") {
		t.Errorf("%s: %+v", o.Summary, o.Findings)
	}
}

func TestPageListsWhatItCannotSee(t *testing.T) {
	ordinary := SnapshotOf(Server{})
	ordinary.OwnAccountOnly, ordinary.Account = true, globalAccount
	for s, topics := range map[*Snapshot][]string{
		SnapshotOf(Server{}): {"permissions", "mappings"},
		ordinary:             {"permissions", "closed connections"},
		new(Snapshot):        {"permissions", "mappings", "closed connections", "streams"},
	} {
		unseen := fmt.Sprint(NewSurvey(s, nil).Overview("", 1).Unseen)
		for _, topic := range topics {
			if !strings.Contains(unseen, topic) {
				t.Errorf("%q is not in %s", topic, unseen)
			}
		}
	}
}

func TestWatchThatWasAheadStaysAWarning(t *testing.T) {
	var previous *Snapshot
	for i, last := range []uint64{3, 3, 15, 16} {
		watch := fmt.Sprintf(`{"name":"watch","push_bound":true,"delivered":{"stream_seq":%d},"config":{"ack_policy":"none","deliver_subject":"in","opt_start_seq":10}}`, max(last, 9))
		s := withConsumers(t, "", watch)
		s.Servers[0].Streams[0].State.LastSequence = &last
		if o := NewSurvey(s, previous).Overview("", 1); i > 0 && o.Status != Warning {
			t.Errorf("at sequence %d: %s", last, o.Summary)
		}
		previous = s
	}
}

func TestSearchFindsTheReadersOfCopies(t *testing.T) {
	var streams []Stream
	if err := json.Unmarshal([]byte(`[
		{"name":"ORDERS","config":{"subjects":["Jobs","in.*"],"subject_transform":{"src":"in.*","dest":"out.$1"}}},
		{"name":"COPY","config":{"mirror":{"name":"ORDERS"}},"consumer_detail":[{"name":"c","reader_cids":[1]}]},
		{"name":"FAR","config":{"mirror":{"name":"ORDERS","external":{"api":"$JS.hub.API"}}},"consumer_detail":[{"name":"f","reader_cids":[2]}]}]`), &streams); err != nil {
		t.Fatal(err)
	}
	survey := NewSurvey(SnapshotOf(Server{ID: "S", Vigil: true, Streams: streams, Clients: []Client{{CID: 1}, {CID: 2}}}), nil)
	for search, want := range map[string]int{"Jobs": 1, "in.a": 1, "out.a": 1, "prices": 0} {
		if got := survey.Overview(search, 2).Matching; got != want {
			t.Errorf("%s matches %d clients, want %d", search, got, want)
		}
	}
}
