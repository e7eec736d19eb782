//go:build slow

package lab

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A record reads what a reporter writes, however the bytes are split.
func TestRecord(t *testing.T) {
	var lines strings.Builder
	r := NewReporter(&lines, nil)
	r.Report(Event{Kind: EventReceived, N: 3})
	r.Report(Event{Kind: EventLost, Cause: "stale", Silence: int64(time.Second), SelfDetected: true})
	r.Report(Event{Kind: EventConnected})
	r.Report(Event{Kind: EventDeaf, From: int64(time.Second), To: 2 * int64(time.Second)})
	r.Report(Event{Kind: EventPublished, N: 7})
	for size := 1; size <= lines.Len(); size++ {
		d := NewRecord()
		for text := lines.String(); text != ""; {
			n := min(size, len(text))
			_, _ = d.Write([]byte(text[:n]))
			text = text[n:]
		}
		got := d.Events()
		if len(got) != 5 || d.Output() != "" {
			t.Fatalf("in pieces of %d: %+v, said %q", size, got, d.Output())
		}
		for k, want := range []Event{
			{Kind: EventReceived, N: 3},
			{Kind: EventLost, Cause: "stale", Silence: int64(time.Second), SelfDetected: true},
			{Kind: EventConnected},
			{Kind: EventDeaf, From: int64(time.Second), To: 2 * int64(time.Second)},
			{Kind: EventPublished, N: 7},
		} {
			want.At = got[k].At
			if got[k] != want {
				t.Errorf("event %d: %+v, want %+v", k, got[k], want)
			}
		}
	}
}

// A record keeps the last lines that are not events, for the error.
func TestRecordOutput(t *testing.T) {
	d := NewRecord()
	for range 100 {
		_, _ = d.Write([]byte("panic: so sad\n"))
	}
	if got := strings.Count(d.Output(), "panic"); got != maxOther {
		t.Errorf("%d lines kept", got)
	}
	_, _ = d.Write([]byte(strings.Repeat("x", 2*maxLine)))
	if len(d.unfinished) > maxLine {
		t.Errorf("%d bytes of a line kept", len(d.unfinished))
	}
}

func TestRecordAwait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := NewRecord()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		results := make(chan bool, 2)
		go func() { results <- d.Await(ctx, EventLost, time.Unix(0, 50)) }()
		_, _ = d.Write([]byte(`{"at":49,"kind":"lost"}` + "\n" + `{"at":60,"kind":"connected"}` + "\n"))
		synctest.Wait()
		if len(results) > 0 {
			t.Error("neither is the awaited event")
		}
		_, _ = d.Write([]byte(`{"at":50,"kind":"lost"}` + "\n"))
		if !<-results {
			t.Error("did not see it")
		}
		go func() { results <- d.Await(ctx, EventDeaf, time.Time{}) }()
		if <-results {
			t.Error("saw what was not")
		}
	})
}

func FuzzRecord(f *testing.F) {
	f.Add([]byte(`{"at":1,"kind":"received","n":3}`+"\n"), 5)
	f.Add([]byte("{}\n[]\nnull\n"), 1)
	f.Fuzz(func(t *testing.T, text []byte, size int) {
		d := NewRecord()
		size = max(size%64, 1)
		for len(text) > 0 {
			n := min(size, len(text))
			if wrote, err := d.Write(text[:n]); wrote != n || err != nil {
				t.Fatalf("wrote %d, %v", wrote, err)
			}
			text = text[n:]
		}
		for _, e := range d.Events() {
			if e.Kind == "" {
				t.Error("an event of no kind")
			}
		}
	})
}

func FuzzNumberIn(f *testing.F) {
	for _, s := range []string{"", "0", "17", "17 ...", " ", "1x", "999999999", "1234567890"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		n, ok := NumberIn(payload)
		if !ok {
			return
		}
		if again, ok := NumberIn(AppendNumber(nil, n, len(payload))); !ok || again != n {
			t.Errorf("%q is %d, and back it is %d %v", payload, n, again, ok)
		}
	})
}

// Only the last event about protection counts.
func TestAwaitProtected(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	r := NewRecord()
	for _, step := range []struct{ line, wantErr string }{
		{`{"at":1,"kind":"received"}`, "no event"},
		{`{"at":2,"kind":"protected"}`, ""},
		{`{"at":3,"kind":"unprotected","cause":"no second server"}`, "no second server"},
		{`{"at":4,"kind":"protected"}`, ""},
	} {
		_, _ = r.Write([]byte(step.line + "\n"))
		err := r.awaitProtected(ended)
		if (err == nil) != (step.wantErr == "") || err != nil && !strings.Contains(err.Error(), step.wantErr) {
			t.Errorf("after %s: error %v, want %q", step.line, err, step.wantErr)
		}
	}
}

// The lines of two processes do not mix, even if one writes while a line of the other is incomplete.
func TestRecordOfTwoProcesses(t *testing.T) {
	r := NewRecord()
	second := r.NewWriter()
	_, _ = r.Write([]byte(`{"kind":"rec`))
	_, _ = second.Write([]byte(`{"kind":"lost"}` + "\n" + `{"kind":"con`))
	_, _ = r.Write([]byte(`eived"}` + "\n"))
	_, _ = second.Write([]byte(`nected"}` + "\n"))
	want := []Event{{Kind: EventLost}, {Kind: EventReceived}, {Kind: EventConnected}}
	if got := r.Events(); !slices.Equal(got, want) {
		t.Errorf("events %+v, want %+v; other lines: %q", got, want, r.Output())
	}
}
