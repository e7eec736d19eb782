package publisher_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testkit/memnet"
	"vigil/internal/wire"
	"vigil/publisher"
)

const (
	answerStored   = `{"stream":"ORDERS","seq":1}`
	answerFull     = `{"stream":"ORDERS","error":{"code":503,"err_code":10077,"description":"full"}}`
	answerNoLeader = `{"stream":"ORDERS","error":{"code":503,"err_code":10008,"description":"no leader"}}`
)

// scriptedStream has the answers to the copies of a message, by its payload. The last one repeats.
type scriptedStream map[string][]string

func (s scriptedStream) serve(nc net.Conn) {
	var sid string // of the first subscription, which is for the answers
	copies := make(map[string]int)
	obey(nc, func(op *wire.Op) bool {
		switch {
		case op.Kind == wire.Ping:
			io.WriteString(nc, wire.PongLine)
		case op.Kind == wire.Sub && sid == "":
			sid = string(op.SID)
		case op.Kind == wire.HPub && s[string(op.Payload())] != nil:
			payload := string(op.Payload())
			answer := s[payload][min(copies[payload], len(s[payload])-1)]
			copies[payload]++
			fmt.Fprintf(nc, "MSG %s %s %d\r\n%s\r\n", op.Reply, sid, len(answer), answer)
		}
		return true
	})
}

// A program can only act on a full stream if an event names that reason.
func TestEachReasonForRetriesIsReportedOnce(t *testing.T) {
	for name, tc := range map[string]struct {
		subjects []string // of the messages 0, 1, ...
		stream   scriptedStream
		want     []string
	}{
		"the same reason": {
			[]string{"a", "a"},
			scriptedStream{"0": {answerFull}, "1": {answerFull}},
			[]string{"a: full"},
		},
		"a new reason": {
			[]string{"a"},
			scriptedStream{"0": {answerNoLeader, answerFull}},
			[]string{"a: no leader", "a: full"},
		},
		"a later message has its own reason": {
			[]string{"a", "a"},
			scriptedStream{"0": {answerNoLeader, answerStored}, "1": {answerFull}},
			[]string{"a: no leader", "a: full"},
		},
		"two subjects fail together": {
			[]string{"a", "b"},
			scriptedStream{"0": {answerNoLeader}, "1": {answerFull}},
			[]string{"a: no leader", "b: full"},
		},
		"two subjects have the same reason": {
			[]string{"a", "b"},
			scriptedStream{"0": {answerFull}, "1": {answerFull}},
			[]string{"a: full"},
		},
		"only the named subject recovers": {
			[]string{"a", "b"},
			scriptedStream{"0": {answerFull, answerStored}, "1": {answerFull}},
			[]string{"a: full", "b: full"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				got := reportedReasons(t, tc.stream, tc.subjects)
				if !slices.Equal(got, tc.want) {
					t.Errorf("reported %q, want %q", got, tc.want)
				}
			})
		})
	}
}

// reportedReasons publishes a message to each subject, and returns the reports of the next 10 s.
func reportedReasons(t *testing.T, stream scriptedStream, subjects []string) (reasons []string) {
	n := memnet.New()
	l := testenv.MustGet[net.Listener](t)(n.Listen("broker:4222"))
	var conns sync.WaitGroup
	defer conns.Wait()
	defer l.Close()
	serveAll(l, &conns, stream.serve)

	var events eventlog.Log
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		time.Sleep(time.Millisecond) // all messages are queued before the first answer
		return n.DialContext(ctx, network, addr)
	}
	cfg := publisher.Config{Confirmed: true, NeedReceiver: true, NoWait: true, Dial: dial, OnEvent: events.Add}
	pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), "broker:4222", cfg))
	defer pub.Close()
	for i, subject := range subjects {
		testenv.Must(t, pub.Publish(t.Context(), subject, fmt.Append(nil, i)))
	}
	time.Sleep(10 * time.Second)
	for _, e := range events.All(publisher.EventNoReceiver) {
		answer, isAnswer := errors.AsType[*publisher.JetStreamError](e.Err)
		if !isAnswer {
			t.Fatalf("the event has no answer of the stream: %v", e)
		}
		reasons = append(reasons, e.Subject+": "+answer.Description)
	}
	return reasons
}
