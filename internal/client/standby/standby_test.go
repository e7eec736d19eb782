package standby

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

// The tests of the guard and of the proxy cover the rest of this package.

func TestSearchBeginsAtOnceAndAcceptsALateAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = FirstTimeout + 100*time.Millisecond
		began := time.Now()
		search := Search{
			AtOnce:  true,
			Targets: func(context.Context) []Target { return []Target{{Address: "late"}, {Address: "silent"}} },
			Begin:   func(Target) time.Duration { return 0 },
			Failed:  func(Target, error) {},
			Try: func(ctx context.Context, target Target) (*Candidate, error) {
				if target.Address == "silent" {
					<-ctx.Done() // the bubble fails if the search does not end this attempt
					return nil, ctx.Err()
				}
				time.Sleep(delay)
				return &Candidate{Target: target}, nil
			},
		}
		if found := <-search.Start(context.Background()); found.Address != "late" || time.Since(began) != delay {
			t.Errorf("found %s after %v, want %v", found.Address, time.Since(began), delay)
		}
	})
}

func TestReadInfoLimitsTheLine(t *testing.T) {
	if _, _, err := ReadInfo(strings.NewReader("INFO {" + strings.Repeat(" ", MaxInfo) + "}\r\n")); !errors.Is(err, ErrNoInfo) {
		t.Errorf("got %v", err)
	}
}

// FuzzReadInfo checks that the result does not depend on the sizes of the reads, and that no byte is dropped.
func FuzzReadInfo(f *testing.F) {
	f.Add([]byte("INFO {\"server_id\":\"a\",\"port\":1}\r\nPING\r\n"))
	f.Add([]byte("INFO {\n}"))
	f.Fuzz(func(t *testing.T, input []byte) {
		r := bytes.NewReader(input)
		data, info, err := ReadInfo(r)
		_, inPieces, errInPieces := ReadInfo(iotest.OneByteReader(bytes.NewReader(input)))
		rest, _ := io.ReadAll(r)
		if info != inPieces || err != errInPieces || err == nil && !bytes.Equal(append(data, rest...), input) {
			t.Fatalf("%v, %v, with %q; in pieces %v, %v", info, err, data, inPieces, errInPieces)
		}
	})
}
