package messagecmd

import (
	"errors"
	"io"
	"strings"
	"testing"
)

func all(t *testing.T, next func() ([]byte, error)) []string {
	t.Helper()
	var got []string
	for {
		data, err := next()
		if errors.Is(err, io.EOF) {
			return got
		}
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, string(data))
	}
}

func TestRepeat(t *testing.T) {
	reads := 0
	read := func() ([]byte, error) { reads++; return []byte("x"), nil }
	if got := strings.Join(all(t, repeat(read, 3)), ","); got != "x,x,x" || reads != 1 {
		t.Errorf("got %q with %d reads", got, reads)
	}
	forever := repeat(read, 0)
	for range 1000 {
		if _, err := forever(); err != nil {
			t.Fatalf("count 0 ended: %v", err)
		}
	}
}

func TestLines(t *testing.T) {
	for text, want := range map[string]string{
		"":            "",
		"a\nb\n":      "a|b",
		"a\r\nb":      "a|b",
		"\n\n":        "|",
		"one, no end": "one, no end",
	} {
		if got := strings.Join(all(t, lines(input{reader: func() io.Reader { return strings.NewReader(text) }})), "|"); got != want {
			t.Errorf("lines of %q: %q, want %q", text, got, want)
		}
	}
}
