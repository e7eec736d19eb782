package readers

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

var update = flag.Bool("update", false, "rewrite the results in the transcripts")

// TestTranscripts plays the files in testdata. A line that begins with "==" starts a scene, and one with "=>" is a
// result. scene.do has the other lines. All are about the stream S.
func TestTranscripts(t *testing.T) {
	for _, file := range testenv.MustGet[[]string](t)(filepath.Glob("testdata/*.txt")) {
		t.Run(filepath.Base(file), func(t *testing.T) {
			want := strings.ReplaceAll(string(testenv.MustGet[[]byte](t)(os.ReadFile(file))), "\r", "")
			var got strings.Builder
			var s *scene
			for line := range strings.Lines(want) {
				text := strings.TrimSpace(line)
				if !strings.HasPrefix(text, "=>") {
					got.WriteString(line)
				}
				switch {
				case strings.HasPrefix(text, "=="):
					s = newScene(t, &got)
				case text != "" && !strings.HasPrefix(text, "=>"):
					s.do(strings.Fields(text))
				}
			}
			if *update {
				testenv.Must(t, os.WriteFile(file, []byte(got.String()), 0o644))
			} else if got.String() != want {
				t.Errorf("got:\n%s", &got)
			}
		})
	}
}

// scene is a program, its server, and a driver in made-up time.
type scene struct {
	t   *testing.T
	out *strings.Builder

	tracker    Tracker
	began, now time.Time
	worksSince time.Time
	subscribed map[string]bool
	listening  map[string]bool
	created    jsapi.ConsumerConfig // of the latest request
	streamEnd  int                  // negative if a look gets no answer
	waiting    []*Waiting
	wasDeaf    bool
}

func newScene(t *testing.T, out *strings.Builder) *scene {
	now := time.Unix(1e9, 0)
	return &scene{
		t: t, out: out, began: now, now: now, worksSince: now.Add(-time.Hour),
		tracker:    Tracker{Program: Program{new(Deletions), func() string { return "own" }}},
		subscribed: make(map[string]bool), listening: make(map[string]bool),
	}
}

// pulls has the requests of some ways to read.
var pulls = map[string]jsapi.Pull{
	"consume":     {Batch: 100, Expires: 30 * time.Second, Heartbeat: 15 * time.Second}, // also the fetch of nats.js
	"one":         {Batch: 1, Expires: 30 * time.Second, Heartbeat: 15 * time.Second},
	"fetch":       {Batch: 10, Expires: 30 * time.Second, Heartbeat: 5 * time.Second},
	"short-fetch": {Batch: 10, Expires: 10 * time.Second, Heartbeat: 5 * time.Second},
	"poll":        {Batch: 10, Expires: time.Second},
	"patience":    {Batch: 100, Expires: 5 * time.Minute, Heartbeat: 30 * time.Second},
}

var receivers = map[string]Receiver{"library": AnyLibrary, "nats.go": AnyGoReader, "Consume": Consume, "Fetch": ReturnsError}

// orderedName stands for a name that nats.go has chosen.
var orderedName = strings.NewReplacer("RANDOM", strings.Repeat("x", 22))

func (s *scene) do(w []string) {
	number := func(i int) int { return testenv.MustGet[int](s.t)(strconv.Atoi(w[i])) }
	duration := func(i int) time.Duration { return testenv.MustGet[time.Duration](s.t)(time.ParseDuration(w[i])) }
	switch w[0] {
	case "proxy":
		s.tracker.IsProxy = true
	case "wait": // DURATION
		s.wait(duration(1))
	case "repeat": // N: LINE; LINE. "#" becomes the round's number.
		w[1] = strings.TrimSuffix(w[1], ":")
		for i := range number(1) {
			for line := range strings.SplitSeq(strings.Join(w[2:], " "), ";") {
				s.do(strings.Fields(strings.ReplaceAll(line, "#", strconv.Itoa(i))))
			}
		}
	case "pull": // CONSUMER INBOX WAY
		s.subscribed[w[2]] = true
		s.request("CONSUMER.MSG.NEXT.S."+w[1], w[2], pulls[w[3]].JSON())
	case "status": // INBOX RECEIVER CODE DESCRIPTION
		s.answer(w[1], Answer{Code: w[3], Description: strings.Join(w[4:], " "), Receiver: receivers[w[2]]})
	case "deliver": // INBOX N
		s.tracker.HandleDeliveries(w[1], number(2), s.now)
	case "subscribe": // SUBJECT
		s.subscribed[w[1]] = true
		for _, waiting := range s.waiting {
			if waiting.Inbox() == w[1] {
				s.apply(s.tracker.Adopt(waiting, s.now))
			}
		}
	case "unsubscribe": // SUBJECT
		delete(s.subscribed, w[1])
	case "create": // ordered|watch|durable NAME INBOX SEQUENCE; a watch delivers to the subject NAME
		s.create(w[1], orderedName.Replace(w[2]), w[3], uint64(number(4)))
	case "created": // INBOX PENDING
		made := jsapi.Consumer{Name: s.created.Name, Config: s.created, NumPending: uint64(number(2))}
		made.Delivered.Stream = s.created.StartSeq - 1
		s.answer(w[1], Answer{Body: testenv.MustGet[[]byte](s.t)(json.Marshal(made))})
	case "error": // INBOX
		s.answer(w[1], Answer{Body: []byte(`{"error":{"code":404,"err_code":10059,"description":"stream not found"}}`)})
	case "delete": // CONSUMER
		s.request("CONSUMER.DELETE.S."+w[1], "reply", nil)
	case "delete-elsewhere": // CONSUMER PROGRAM; the reader's program is "own"
		Program{s.tracker.Program.Deletions, func() string { return w[2] }}.addDeletion([]byte(jsapi.DeleteConsumer("S", w[1])), s.now)
	case "delete-stream":
		s.request("STREAM.DELETE.S", "reply", nil)
	case "stream-ends-at": // SEQUENCE
		s.streamEnd = number(1)
	case "outage":
		s.worksSince = time.Time{}
	case "resume":
		s.worksSince = s.now
	case "reconnect": // with a new session of the proxy
		s.waiting = s.tracker.AllWaiting()
		s.apply(s.tracker.Stop())
		clear(s.subscribed)
		s.worksSince = s.now
	case "state":
		s.result("%d inboxes, timer runs: %t", len(s.listening), !s.tracker.NextTick().IsZero())
	default:
		s.t.Fatalf("unknown line %q", w)
	}
}

func (s *scene) create(kind, name, inbox string, start uint64) {
	c := jsapi.ConsumerConfig{Name: name, AckPolicy: jsapi.AckNone, Memory: true, Replicas: 1, StartSeq: start}
	switch kind {
	case "watch":
		c.DeliverSubject, c.FlowControl = name, true
		s.subscribed[name] = true
	case "durable":
		c.Durable = name
	}
	s.created = c
	s.request("CONSUMER.CREATE.S."+name, inbox, testenv.MustGet[[]byte](s.t)(json.Marshal(jsapi.Create{Stream: "S", Config: c})))
}

func (s *scene) request(subject, inbox string, body []byte) {
	op := wire.Op{Kind: wire.Pub, Subject: []byte(jsapi.Prefix + orderedName.Replace(subject)), Reply: []byte(inbox), Content: append(body, "\r\n"...)}
	s.apply(s.tracker.HandleRequest(&op, s.now))
}

// answer passes on only the messages that the guard would hear.
func (s *scene) answer(inbox string, a Answer) {
	if s.listening[inbox] {
		s.apply(s.tracker.HandleAnswer(inbox, a, s.now))
	}
}

func (s *scene) wait(d time.Duration) {
	end := s.now.Add(d)
	for next := s.tracker.NextTick(); !next.IsZero() && !next.After(end); next = s.tracker.NextTick() {
		s.now = next
		facts := Facts{WorksSince: s.worksSince, Unsubscribed: make(map[string]bool)}
		for _, subject := range s.tracker.SubjectsToCheck(s.now) {
			facts.Unsubscribed[subject] = !s.subscribed[subject]
		}
		s.apply(s.tracker.Tick(facts, s.now))
		isDeaf := s.tracker.Err() != nil
		if s.wasDeaf && !isDeaf {
			s.result("the report ends")
		}
		s.wasDeaf = isDeaf
	}
	s.now = end
}

func (s *scene) apply(actions []Action) {
	for _, a := range slices.Clone(actions) {
		request := strings.ReplaceAll(strings.TrimPrefix(a.Subject, jsapi.Prefix), orderedName.Replace("RANDOM"), "RANDOM")
		switch a.Kind {
		case Listen:
			s.listening[a.Subject] = true
		case StopListening:
			delete(s.listening, a.Subject)
		case Report:
			cause, _, _ := strings.Cut(a.Err.Error(), ";")
			s.result("report for %s: %s", a.Stream, cause)
		case DeleteConsumer:
			s.result("request %s", request)
			s.request(request, "own", nil)
		case AskForStream:
			s.result("request %s", request)
			if s.streamEnd >= 0 {
				s.tracker.HandleStream(a.Subject, fmt.Appendf(nil, `{"state":{"last_seq":%d}}`, s.streamEnd), s.now, s.now)
			}
		}
	}
}

func (s *scene) result(format string, args ...any) {
	fmt.Fprintf(s.out, "\t=> %v: %s\n", s.now.Sub(s.began), fmt.Sprintf(format, args...))
}
