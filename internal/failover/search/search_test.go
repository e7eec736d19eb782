package search

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

// hostOf returns a host whose connections are the addresses that try accepts.
func hostOf(try func(ctx context.Context, address string) *Failure, addresses ...string) Callbacks[string] {
	return Callbacks[string]{
		Base: DefaultBase, Discard: func(string) {},
		Try: func(ctx context.Context, a Attempt) (string, *Failure) { return a.Address, try(ctx, a.Address) },
		Targets: func(context.Context) (all []Target) {
			for _, address := range addresses {
				all = append(all, Target{Address: address})
			}
			return all
		},
	}
}

func staySilent(ctx context.Context, _ string) *Failure {
	<-ctx.Done() // the bubble fails if the search does not end this attempt
	return &Failure{NoAnswer, ctx.Err()}
}

func TestLateAnswerCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = 3 * time.Second
		var attempts atomic.Int32
		host := hostOf(func(ctx context.Context, address string) *Failure {
			if attempts.Add(1) > 1 {
				return staySilent(ctx, address)
			}
			time.Sleep(delay)
			return nil
		}, "late")
		host.Overlaps = true
		began := time.Now()
		found := New(t.Context(), Request{}, host).Find()
		if found != "late" || time.Since(began) != delay || attempts.Load() != 3 {
			t.Errorf("found %q after %v and %d attempts, want %v and 3", found, time.Since(began), attempts.Load(), delay)
		}
	})
}

// A program's own dialer cannot be interrupted. It must not delay the result, and its connection must be closed.
func TestResultDoesNotWaitForOtherAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := hostOf(func(_ context.Context, address string) *Failure {
			if address == "slow" {
				time.Sleep(time.Minute)
			}
			return nil
		}, "slow", "quick")
		var calls []string
		began := time.Now()
		host.Discard = func(c string) { calls = append(calls, "discard "+c) }
		New(t.Context(), Request{}, host).Run(func(c string) { calls = append(calls, fmt.Sprint(c, " after ", time.Since(began))) })
		if want := []string{"quick after 250ms", "discard slow"}; !slices.Equal(calls, want) {
			t.Errorf("got %q, want %q", calls, want)
		}
	})
}

func TestSearchContinuesAtAnotherServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := errors.New("refused")
		s := New(t.Context(), Request{}, hostOf(func(_ context.Context, address string) *Failure {
			if address == "a" {
				return &Failure{Rejected, refused}
			}
			return nil
		}, "a", "b", "c"))
		first, second := s.Find(), s.Find()
		if target, err := s.Refusal(); first != "b" || second != "c" || target.Address != "a" || err != refused {
			t.Errorf("found %s and %s, refused by %q: %v", first, second, target.Address, err)
		}
	})
}

func TestSearchReturnsToAnInterruptedAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		s := New(t.Context(), Request{}, hostOf(func(ctx context.Context, address string) *Failure {
			if time.Since(began) == 0 {
				return staySilent(ctx, address)
			}
			return nil
		}, "a", "b"))
		first, second := s.Find(), s.Find()
		if first != "b" || second != "a" {
			t.Errorf("found %s and %s, want b and a", first, second)
		}
	})
}

func TestSearchEndsWithoutAResult(t *testing.T) {
	for _, tc := range []struct {
		why     string
		request Request
		want    time.Duration
	}{
		{"each server was tried once", Request{Once: true}, 0},
		{"it is stopped", Request{}, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			s := New(ctx, tc.request, hostOf(func(context.Context, string) *Failure { return &Failure{Outcome: NotListening} }, "a", "b"))
			time.AfterFunc(time.Second, s.Stop)
			began := time.Now()
			found := s.Find()
			if found != "" || time.Since(began) != tc.want {
				t.Errorf("%s: found %q after %v, want nothing after %v", tc.why, found, time.Since(began), tc.want)
			}
		})
	}
}

// A paused server puts all its clients in doubt. Searches that end while they wait must not change the limit.
func TestDoubtsCauseFewLogins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for pause := range 2 {
			var logins atomic.Int32
			host := hostOf(func(ctx context.Context, address string) *Failure {
				logins.Add(1)
				defer time.Sleep(time.Second) // the slot is not free before all searches are stopped
				return staySilent(ctx, address)
			}, "a")
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			var searches sync.WaitGroup
			for range maxDoubtLogins + 3 {
				searches.Go(func() { New(ctx, Request{Reason: ForDoubt, NeedsSlot: true}, host).Find() })
			}
			searches.Wait()
			cancel()
			if logins.Load() != maxDoubtLogins {
				t.Errorf("pause %d: %d logins, want %d", pause, logins.Load(), maxDoubtLogins)
			}
		}
	})
}

func TestReadInfoRefusesOtherLines(t *testing.T) {
	for _, line := range []string{"HTTP/1.1 400 Bad Request\r\n", "{}\r\n", "INFO {\r\n"} {
		_, _, err := ReadInfo(strings.NewReader(line))
		if !errors.Is(err, ErrNoInfo) {
			t.Errorf("%q: got %v", line, err)
		}
	}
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
