package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestRename(t *testing.T) {
	for _, tc := range []struct {
		subject, from, to, want string
		exact                   bool
	}{
		{"a.b", "a.b", "c", "c", true},
		{"a.b.c", "a.>", "x.a.>", "x.a.b.c", true},
		{"a.b.c", "a.*.*", "", "a.b.c", true},
		{"a.b.c", "a.*.*", "x.$2.{{ Wildcard(1) }}", "x.c.b", true},
		{"a.b", "a.*", "x.*", "x.b", true},
		{"a.>", "a.*.>", "x.$1.>", "x.*.>", true},
		{"a.*", "a.b", "", "a.b", true},
		{"a.b.c", "a.*.*", "x.*.*", "x.b.c", false},
		{"a.b", "a.*", "x.{{partition(2,1)}}", "x.1", true},
		{"a.b.*.c", "a.*.*.>", "{{partition(2,1)}}.$2.>", "1.*.c", true},
		{"a.*", "a.*", "x.{{partition(2,1)}}.y", "x.*.y", false},
		{"a.b", "a.*", "x.{{random(1)}}.$1", "x.*.b", false},
		{"a.b-c", "a.*", "x.{{split(1,-)}}", "x.b.c", true},
		{"a.*", "a.*", "x.{{split(1,-)}}", "x.>", false},
		{"a.b", "a.*", "x.{{future(1)}}", "x.>", false},
		{"a.b.c", "a.*.*", "x.a.*.*", "x.a.b.c", true},
	} {
		if got, exact := rename(tc.subject, tc.from, tc.to); got != tc.want || exact != tc.exact {
			t.Errorf("%+v: got %s, %t", tc, got, exact)
		}
	}
}

// withStreams returns a snapshot of a server without clients. streams is a list in JSON.
func withStreams(t *testing.T, streams string) *Snapshot {
	t.Helper()
	server := Server{ID: "N", Name: "n1", Now: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}
	if err := json.Unmarshal([]byte(streams), &server.Streams); err != nil {
		t.Fatal(err)
	}
	for i := range server.Streams {
		server.Streams[i].Account = globalAccount
	}
	return SnapshotOf(server)
}

func TestConsumers(t *testing.T) {
	const ordered = `"deliver_subject":"i","ack_policy":"none","max_deliver":1` // as for a watch of nats.go
	for _, tc := range []struct {
		consumer, was string // JSON keys; was is the previous snapshot, if that differs
		status        Level
		want          string // in the first line
	}{
		{`"num_waiting":1`, "", Note, "stream S stores the messages, and no problem was found"},
		{`"config":{"filter_subject":"other"}`, "", Warning, "has no consumer for this subject"},
		{`"num_pending":5`, "", Warning, "no program requests them"},
		{`"num_pending":5,"delivered":{"stream_seq":9}`, `"delivered":{"stream_seq":8}`, Note, "no problem"},
		{`"num_pending":5,"num_ack_pending":1,"delivered":{"last_active":"2026-01-02T03:04:00Z"},"config":{"ack_wait":30000000000}`, "", Note, "no problem"},
		{`"num_pending":5,"num_ack_pending":1,"config":{"max_ack_pending":1}`, "", Warning, "max_ack_pending"},
		{`"num_pending":5,"num_ack_pending":1,"num_redelivered":1,"delivered":{"last_active":"2026-01-02T03:04:00Z"},"config":{"ack_wait":30000000000}`, "", Note, "no problem"},
		{`"num_pending":5,"num_ack_pending":1,"delivered":{"last_active":"2026-01-02T03:03:00Z"},"config":{"ack_wait":30000000000}`, "", Warning, "have stopped, or need longer than ack_wait"},
		{`"paused":true,"pause_remaining":90000000000,"num_waiting":1`, "", Warning, "is paused for another 1 min 30 s"},
		{`"num_waiting":2,"priority_groups":[{"group":"g","pinned_client_id":"x"}]`, "", Note, "no problem"},
		{`"num_pending":5,"num_waiting":1,"priority_groups":[{"group":"g","pinned_client_id":"x"}]`, "", Warning, "its pinned client does not request them"},
		{`"num_pending":5,"num_waiting":1,"config":{"priority_policy":"overflow"}`, "", Warning, "only if there are more"},
		{`"num_pending":5,"cluster":{"leader":"n2"}`, "", Unknown, "the stream S stores the messages; no reader was found"},
		{`"cluster":{}`, "", Warning, "has no leader"},
		{`"num_pending":5,"config":{"deliver_subject":"i","ack_policy":"none"}`, "", Warning, "has no subscriber"},
		{`"num_pending":5,"config":{"durable_name":"c",` + ordered + `}`, "", Warning, "has no subscriber"},
		{`"num_pending":5,"config":{` + ordered + `}`, "", Warning, "has no consumer for this subject"},
		{`"num_pending":5,"config":{` + ordered + `}},{"name":"successor","push_bound":true,"config":{` + ordered + `}`, "", Note, "no problem"},
	} {
		snapshot := func(keys string) *Snapshot {
			return withStreams(t, `[{"name":"S","config":{"subjects":["orders"]},"consumer_detail":[{"name":"c",`+keys+`}]}]`)
		}
		previous := snapshot(tc.consumer)
		if tc.was != "" {
			previous = snapshot(tc.was)
		}
		r := Diagnose("orders", "", snapshot(tc.consumer), previous)
		if r.Status != tc.status || !strings.Contains(r.Summary, tc.want) {
			t.Errorf("%s: want %s and %q in:\n%s", tc.consumer, levelNames[tc.status], tc.want, r.Text())
		}

		// The page warns of the same consumers as the report.
		isStuck := slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Level == Warning && strings.HasPrefix(f.Text, "consumer c ") })
		o := NewSurvey(snapshot(tc.consumer), previous).Overview("", 1)
		why := o.Streams[0].Consumers[0].Why
		if (o.Status == Warning) != isStuck || (why != "") != isStuck || isStuck && !strings.Contains(why, tc.want) {
			t.Errorf("%s: the page has %q and %q for:\n%s", tc.consumer, o.Summary, why, r.Text())
		}
	}
}

// One of two watchers is dead, or has replaced its consumer. The report names that consumer, but finds no problem.
func TestDeadWatcherGetsANote(t *testing.T) {
	const ordered = `"config":{"deliver_subject":"i","ack_policy":"none","max_deliver":1}`
	snapshot := withStreams(t, `[{"name":"S","config":{"subjects":["orders"]},"consumer_detail":[
		{"name":"dead","num_pending":1,`+ordered+`},{"name":"living","push_bound":true,`+ordered+`}]}]`)
	r := Diagnose("orders", "", snapshot, snapshot)
	isNamed := slices.ContainsFunc(r.Findings, func(f Finding) bool {
		return f.Level == Note && strings.HasPrefix(f.Text, "consumer dead of stream S has no reader")
	})
	if !isNamed || strings.Contains(r.Text(), "consumer living") {
		t.Errorf("want a note only for the dead watcher:\n%s", r.Text())
	}
	if r.Status != Note || !strings.Contains(r.Summary, "no problem") {
		t.Errorf("the note has changed the result:\n%s", r.Text())
	}
}

// The page's first snapshot shows stuck consumers before others with more messages. A consumer that has just
// delivered a message is not stuck.
func TestStuckConsumersInFirstSnapshot(t *testing.T) {
	const working = `{"name":"fast","num_pending":900,"delivered":{"last_active":"2026-01-02T03:04:04.9Z"}}`
	const abandoned = `{"name":"old","num_pending":5,"delivered":{"last_active":"2026-01-02T03:04:00Z"}}`
	snapshot := withStreams(t, `[{"name":"A","consumer_detail":[`+working+`]},{"name":"B","consumer_detail":[`+working+`,`+abandoned+`]}]`)
	o := NewSurvey(snapshot, nil).Overview("", 1)
	if o.Summary != "No clients are connected: 1 stuck consumer" || o.Streams[0].Name != "B" || o.Streams[0].Consumers[0].Name != "old" {
		t.Errorf("%s: %+v", o.Summary, o.Streams)
	}
}

// The doctor follows the messages through the transforms, mirrors and sources of streams.
func TestCopies(t *testing.T) {
	checkReport(t, Diagnose("orders.new", "", withStreams(t, `[
		{"name":"ALL","config":{"sources":[{"name":"M","subject_transforms":[{"src":"eu.>","dest":"all.>"}]}]},
			"consumer_detail":[{"name":"c","num_pending":2,"config":{"filter_subject":"all.new"}}]},
		{"name":"M","config":{"mirror":{"name":"S"}}},
		{"name":"OLD","config":{"mirror":{"name":"S","filter_subject":"eu.old"}}},
		{"name":"FAR","config":{"mirror":{"name":"S","external":{"api":"x"}}}},
		{"name":"FULL","config":{"mirror":{"name":"S"}},"mirror":{"name":"S","error":{"description":"no space"}}},
		{"name":"S","config":{"subjects":["orders.*"],"subject_transform":{"src":"orders.>","dest":"eu.>"}}}]`), nil), Warning, `
warning stream: stream FULL cannot copy the messages from stream S: no space
warning consumer: consumer c of stream ALL has 2 messages to deliver, but no program requests them (the server does not name its reader)
ok stream: stream S stores the messages: it has 0 messages
ok stream: stream M copies the messages from stream S: it has 0 messages
ok stream: stream ALL copies the messages from stream M: it has 0 messages`)
}

// Whatever a server leaves unanswered, the doctor does not conclude that there are no subscribers.
func TestUnansweredQuestions(t *testing.T) {
	const peer = `{"routes":[{"remote_id":"FAR","remote_name":"far"}]}`
	for _, tc := range []struct {
		failing, routez string // failing is the end of the request that gets no answer
		status          Level
	}{
		{"nothing", "{}", Critical},
		{"N.JSZ", "{}", Unknown},
		{"N.ROUTEZ", "{}", Unknown},
		{"N.GATEWAYZ", "{}", Unknown},
		{"N.LEAFZ", "{}", Unknown},
		{"N.ACCOUNTZ", "{}", Unknown},
		{"CONNZ", "{}", Unknown},
		{"FAR.CONNZ", peer, Warning},
	} {
		ask := func(_ context.Context, m Message) ([][]byte, error) {
			data := `{"server_id":"N","server_name":"n1","leafnodes":1,"gateway":{"name":"A"}}`
			switch {
			case strings.HasSuffix(m.Subject, tc.failing):
				return nil, errors.New("no answer")
			case strings.HasSuffix(m.Subject, "ROUTEZ"):
				data = tc.routez
			}
			return [][]byte{[]byte(`{"server":{"id":"N"},"data":` + data + `}`)}, nil
		}
		s := QueryNATS(t.Context(), ask, Home{})
		s.QueryAccounts(t.Context(), "")
		if r := Diagnose("orders", "", s, nil); r.Status != tc.status {
			t.Errorf("%s fails: want %s, got:\n%s", tc.failing, levelNames[tc.status], r.Text())
		}
	}
}

// nats-server 2.9 reports neither the user nor traces.
func TestAccountOfOldServer(t *testing.T) {
	ask := func(_ context.Context, m Message) ([][]byte, error) {
		if m.Subject != "$SYS.REQ.SERVER.PING.CONNZ" {
			return nil, nil
		}
		return [][]byte{[]byte(`{"server":{"id":"N"},"data":{"connections":[{"cid":1,"name":"vigil doctor","account":"APP"},
			{"cid":2,"account":"APP","subscriptions_list_detail":[{"subject":"orders"}]}]}}`)}, nil
	}
	s := QueryNATS(t.Context(), ask, Home{})
	checkReport(t, Diagnose("orders", "", s, nil), Note, "")
	checkReport(t, Diagnose("prices", "", s, nil), Unknown,
		"unknown unknown: no subscriber to prices in account APP was found, but the doctor could not see whether the messages pass to another account")
}

// A client may have reconnected to a server that was not queried.
func TestDisconnectWithMissingServer(t *testing.T) {
	r := Diagnose("orders.new", "APP", snapshotOf(t, "later", "n3"), nil)
	if r.Status == Critical || !strings.Contains(r.Text(), "it may have reconnected") {
		t.Error(r.Text())
	}
}

// A leaf node hides its clients, but reports their subjects.
func TestLeafNode(t *testing.T) {
	s := SnapshotOf(Server{ID: "N", Leafs: []Leaf{{Name: "shop", Account: globalAccount, Subjects: []string{"orders.*"}}}})
	for subject, want := range map[string]Level{"orders.new": Unknown, "prices": Critical} {
		if r := Diagnose(subject, "", s, nil); r.Status != want {
			t.Error(r.Text())
		}
	}
}

// A mapping takes the messages away from a subscriber, and imports that form a cycle end.
func TestMappingsAndImports(t *testing.T) {
	s := oneClient(Client{Name: "a", Account: "A"})
	s.Accounts = map[string]Account{
		"A": {Mappings: map[string][]Destination{"orders.*": {{Subject: "new.$1", Weight: 100}}},
			Imports: []Import{{Type: "service", Account: "B", Local: "new.>", Remote: "b.>"}}},
		"B": {Mappings: map[string][]Destination{"b.tea": {{Subject: "back", Weight: 100}}},
			Imports: []Import{{Type: "service", Account: "A", Local: "back", Remote: "new.tea"}}},
	}
	checkReport(t, Diagnose("orders.tea", "A", s, nil), Critical, `
critical nobody: there are no subscribers to orders.tea in account A
warning mapping: a is subscribed to orders.*, but a mapping gives the messages another subject
ok mapping: a mapping in account A changes the subject to new.tea
ok mapping: a mapping in account B changes the subject to back
ok mapping: the messages arrive in account B as back: A imports the service
ok mapping: the messages arrive in account A as new.tea: B imports the service`)
}

// Whatever a server sends, ParseTrace does not panic.
func FuzzParseTrace(f *testing.F) {
	f.Add([]byte(`{"events":[{"type":"in"},{"type":"sm","to":"b"},{"type":"si","acc":"B"},{"type":"eg","kind":1,"name":"n2"}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if trace, err := ParseTrace(data); trace != nil && err != nil {
			t.Errorf("both a trace and an error: %+v, %v", trace, err)
		}
	})
}

// One of a client's two connections is deaf. The other one still gets the messages.
func TestDeafSecondConnection(t *testing.T) {
	for version, want := range map[string]Level{"a (second to N:1)": Warning, "a (second to N:2)": Critical, "a (second to M:5)": Critical, "a": Critical} {
		s := oneClient(Client{CID: 1, Name: "a"})
		other := oneClient(Client{CID: 5, Name: "a", Version: version, Unanswered: 6000}).Servers[0]
		other.ID, other.Name = "M", "n2"
		s.Servers = append(s.Servers, other)
		if r := Diagnose("orders.new", "", s, nil); r.Status != want {
			t.Errorf("%s:\n%s", version, r.Text())
		}
	}
}

// A server does not report whether an import changes the order of two tokens.
func TestImportWithUnknownOrder(t *testing.T) {
	for pattern, want := range map[string]Level{"y.a.b": Unknown, "y.b.a": Unknown, "y.*.*": Note} {
		s := oneClient(Client{Account: "B", Subs: []Subscription{{Subject: pattern}}})
		s.Accounts = map[string]Account{"B": {Imports: []Import{{Type: "stream", Account: "A", Remote: "x.*.*", Local: "y.*.*"}}}}
		if r := Diagnose("x.a.b", "A", s, nil); r.Status != want {
			t.Errorf("%s:\n%s", pattern, r.Text())
		}
	}
}

// Whatever rule a server sends, the doctor does not panic.
func FuzzRename(f *testing.F) {
	f.Add("a.*.c", "a.*.>", "{{partition(3,1)}}.{{split(1,-)}}.>")
	f.Add("a.b", "{{x(1)}}.*", "{{left(1,1)}}")
	f.Fuzz(func(_ *testing.T, subject, from, to string) {
		for _, result := range partitions(subject, from, to) {
			rename(subject, from, result)
		}
	})
}

// A subscriber does not make up for an unanswered request.
func TestUnansweredQuestionsWithSubscriber(t *testing.T) {
	const answer = `{"server":{"id":"N"},"data":{"server_id":"N","leafnodes":1,"gateway":{"name":"A"},"accounts":["$G"],"account_detail":{}}}`
	const clients = `{"server":{"id":"N"},"data":{"server_id":"N","connections":[{"cid":1,"subscriptions_list_detail":[{"subject":"orders"}]}]}}`
	for _, failing := range []string{"nothing", "VARZ", "JSZ", "ROUTEZ", "GATEWAYZ", "LEAFZ", "ACCOUNTZ", `ACCOUNTZ{"account"`} {
		for _, err := range []error{errors.New("no answer"), nil} { // nil: no responders
			s := QueryNATS(t.Context(), func(_ context.Context, m Message) ([][]byte, error) {
				switch {
				case strings.Contains(m.Subject+m.Data, failing):
					return nil, err
				case strings.HasSuffix(m.Subject, "CONNZ"):
					return [][]byte{[]byte(clients)}, nil
				case strings.HasSuffix(m.Subject, "USER.INFO"):
					return [][]byte{[]byte(`{"data":{"account":"$SYS"}}`)}, nil
				}
				return [][]byte{[]byte(answer)}, nil
			}, Home{})
			s.QueryAccounts(t.Context(), "")
			r := Diagnose("orders", "", s, nil)
			hasGap := len(s.Gaps) > 0 && strings.Contains(r.Text(), couldNotSee+s.Gaps[0].What)
			if (r.Status == Unknown) != hasGap || len(r.Subscribers) != 1 || hasGap != (failing != "nothing") {
				t.Errorf("%s fails with %v:\n%s", failing, err, r.Text())
			}
		}
	}
}

// Without a list of clients, a probe needs an answer: a stuck subscriber also prevents "no responders".
func TestProbeWithoutClients(t *testing.T) {
	for probe, want := range map[Probe]Level{{}: Unknown, {Replies: 1}: Note, {Stream: "S"}: Note, {Nobody: true}: Critical} {
		if r := Diagnose("orders", "", &Snapshot{Probe: &probe}, nil); r.Status != want {
			t.Errorf("%+v:\n%s", probe, r.Text())
		}
	}
}

// A stream's leader needs a route, like a subscriber.
func TestTraceToStream(t *testing.T) {
	for route, want := range map[string]Level{"n2": Note, "n1": Unknown} {
		s := withStreams(t, `[{"name":"S","config":{"subjects":["orders"]},"cluster":{"leader":"n2"},"consumer_detail":[{"name":"c","num_waiting":1}]}]`)
		s.OwnAccountOnly, s.Servers = true, append(s.Servers, Server{ID: "M", Name: "n2", config: clusterConfig{Name: "c"}})
		if ids := s.ServersToTrace("orders", ""); len(ids) != 1 || ids[0] != "N" {
			t.Errorf("the servers to trace are %q, want N", ids)
		}
		s.AddTraces([]Trace{{serverID: "N", cluster: "c", routes: []string{route}, Receivers: []string{route}}})
		if r := Diagnose("orders", "", s, nil); r.Status != want {
			t.Errorf("with a route to %s:\n%s", route, r.Text())
		}
	}
}
