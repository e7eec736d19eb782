package streamcmd

import (
	"context"
	"io"
	"math"
	"strings"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

func TestAges(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"7d": 168 * time.Hour, " 7 Days ": 168 * time.Hour, "1d12h": 36 * time.Hour, "1,5d": 36 * time.Hour, "010d": 240 * time.Hour,
		"1y 2w 1d": 380 * day, "90": 90 * time.Second, "1m30": 90 * time.Second, "1d 1m 500ms": day + 60500*time.Millisecond,
		"-1": unlimited, "0": unlimited, "0d": unlimited, "unlimited": unlimited,
	} {
		var got time.Duration
		if err := ageFlag(&got).Set(text); err != nil || got != want {
			t.Errorf("%q is %v, error %v; want %v", text, got, err, want)
		}
		if again, _ := parseAge(formatAge(want)); want > 0 && again != want {
			t.Errorf("%v is printed as %q", want, formatAge(want))
		}
	}
	for _, text := range []string{"", "d", "-2h", "1d-1h", "1d12", "1,500d", "300y", "200y200y", "1M", "1 month"} {
		if got, err := parseAge(text); err == nil {
			t.Errorf("%q is accepted as %v", text, got)
		}
	}
}

func TestSizes(t *testing.T) {
	for text, want := range map[string]int64{
		"4096": 4096, "100 B": 100, "1 GB": 1 << 30, "1gib": 1 << 30, "1G": 1e9, "1.5MB": 3 << 19, "1,5 MB": 3 << 19,
		"2TB": 2 << 40, "0.0001K": 1, "9223372036854775807": math.MaxInt64, "-1": unlimited, "0": unlimited,
	} {
		var got int64
		if err := sizeFlag(&got, new(int64)).Set(text); err != nil || got != want {
			t.Errorf("%q is %d, error %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "GB", "-5MB", "1,500MB", "1.000", "1 000", "8EB", "1e3", "3 apples"} {
		if got, err := parseSize(text); err == nil {
			t.Errorf("%q is accepted as %d", text, got)
		}
	}
}

func TestInvalidSubjects(t *testing.T) {
	for subjects, want := range map[string]string{" , ": "missing", "a..b": `"a..b"`, ">": "JetStream", "a.* b, a.x": `"a.*" and "a.x"`} {
		f := addFlags{subjects: subjects}
		if _, err := f.config("S", false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", subjects, err, want)
		}
	}
}

func named(names ...string) (streams []streamInfo) {
	for _, name := range names {
		streams = append(streams, streamInfo{Config: jsapi.StreamSettings{Name: name}})
	}
	return streams
}

func TestListing(t *testing.T) {
	for name, tt := range map[string]struct {
		pages      []page
		streams    int
		isComplete bool
	}{
		"empty":      {[]page{{}}, 0, true},
		"two pages":  {[]page{{Total: 3, Streams: named("a", "b")}, {Total: 3, Streams: named("c")}}, 3, true},
		"changed":    {[]page{{Total: 4, Streams: named("a", "b")}, {Total: 3, Streams: named("d")}}, 3, false},
		"ends early": {[]page{{Total: 2, Streams: named("a")}, {Total: 2}}, 1, false},
		"no answer":  {[]page{{Total: 3, Streams: named("a", "b"), Missing: []string{"b", "c"}}}, 1, false},
	} {
		var all listing
		for i, p := range tt.pages {
			hasMore := all.add(p)
			if hasMore != (i < len(tt.pages)-1) {
				t.Errorf("%s: more after page %d: %t", name, i, hasMore)
			}
		}
		if err := all.checkComplete(); len(all.Streams) != tt.streams || (err == nil) != tt.isComplete {
			t.Errorf("%s: %d streams, error %v", name, len(all.Streams), err)
		}
	}
}

func TestNamesCannotControlTheTerminal(t *testing.T) {
	for asJSON, lines := range map[bool]int{false: 2, true: 1} {
		var out strings.Builder
		err := printer{&out, asJSON}.streams(named("%s\x1b[2J\r\n\t\u202e\u009b"))
		text := out.String()
		if err != nil || strings.ContainsAny(text, "\x1b\r\t\u202e\u009b") || strings.Count(text, "\n") != lines || !strings.Contains(text, `%s\`) {
			t.Errorf("printed %q, error %v", text, err)
		}
	}
}

func TestOnlyYesConfirms(t *testing.T) {
	for input, want := range map[string]error{"y\n": nil, " Yes\r\n": nil, "\ny\n": errDeclined, "": errDeclined, "yesterday\n": errDeclined} {
		if err := confirm(t.Context(), streamInfo{}, "", strings.NewReader(input), io.Discard); err != want {
			t.Errorf("%q: %v, want %v", input, err, want)
		}
	}
	silent, keyboard := io.Pipe()
	defer keyboard.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := confirm(ctx, streamInfo{}, "", silent, io.Discard); err != context.Canceled {
		t.Errorf("after Ctrl-C: %v", err)
	}
}

func TestQuestionNamesThePlace(t *testing.T) {
	var out strings.Builder
	_ = confirm(t.Context(), named("S")[0], placeOf("nats://leaf:4222", "hub"), strings.NewReader(""), &out)
	const want = "Remove the stream S with 0 messages and 0 consumers (server nats://leaf:4222, JetStream domain hub)? [y/N] "
	if out.String() != want {
		t.Errorf("asked %q", out.String())
	}
}

func TestSignsOfAnElection(t *testing.T) {
	for answer, want := range map[string]bool{
		`{"total":1,"streams":[{}]}`:               true,
		`{"error":{"code":404,"err_code":10059}}`:  true,
		`{"error":{"code":503,"err_code":10039}}`:  true,
		`{"error":{"code":503,"err_code":10008}}`:  false,
		`{"total":1,"missing":["S"]}`:              false,
		`{"cluster":{"replicas":[{"name":"n2"}]}}`: false,
	} {
		if isSettled([]byte(answer)) != want {
			t.Errorf("%s: want %t", answer, want)
		}
	}
}

func TestConsumerAheadOfItsStream(t *testing.T) {
	stream := named("S")[0]
	stream.forReaders.State.LastSeq = 3
	consumers := []jsapi.Consumer{{Name: "a", Delivered: jsapi.Position{Stream: 10}}, {Name: "b", Delivered: jsapi.Position{Stream: 2}, NumPending: 1}}
	for asJSON, want := range map[bool]string{false: "a ahead by 7 0 0 > b 1 1 0 >", true: `"ahead":7}`} {
		var out strings.Builder
		err := printer{&out, asJSON}.consumers(stream, consumers)
		if text := strings.Join(strings.Fields(out.String()), " "); err != nil || !strings.Contains(text, want) {
			t.Errorf("printed %q, error %v", text, err)
		}
	}
}

func TestLeaderMayWriteLaterThanAConsumerDelivers(t *testing.T) {
	now := time.Unix(1e9, 0)
	stream := streamInfo{forReaders: jsapi.Stream{Timestamp: now, Config: jsapi.StreamConfig{Replicas: 3}}}
	for idle, want := range map[time.Duration]uint64{time.Second: 0, time.Minute: 7} {
		if got := aheadOf(stream, jsapi.Consumer{Delivered: jsapi.Position{Stream: 7, Active: now.Add(-idle)}}); got != want {
			t.Errorf("%v after the last delivery: ahead by %d, want %d", idle, got, want)
		}
	}
}
