package connection

import (
	"errors"
	"net"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/base/clienterr"
	"vigil/internal/base/humantime"
)

func TestSentences(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 678e6, time.UTC)
	loss := &Loss{Cause: CauseHostGone, Evidence: heartbeat.Evidence{Silence: 1840 * time.Millisecond, Probes: 3}}
	for want, e := range map[string]Event{
		"connected: nats://a:1": {Kind: EventConnected, Server: "nats://a:1"},
		"suspect: nats://a:1: no data for 1.20 s, 1 PING unanswered": {Kind: EventSuspect, Server: "nats://a:1",
			Evidence: heartbeat.Evidence{Silence: 1200 * time.Millisecond, Probes: 1}},
		"alive: nats://a:1: data arrived again after 1.30 s": {Kind: EventAlive, Server: "nats://a:1",
			Evidence: heartbeat.Evidence{Silence: 1300 * time.Millisecond}},
		"lost: nats://a:1: stale connection, host or network gone (last data 1.84 s ago, 3 PINGs unanswered); 1 message (9 bytes) unconfirmed": {
			Kind: EventLost, Server: "nats://a:1", Loss: loss, Unconfirmed: Tally{1, 9}},
		"retrying: nats://a:1: attempt 2 in 80 ms (connection refused)": {Kind: EventRetrying, Server: "nats://a:1", At: at,
			Next: at.Add(80 * time.Millisecond), Attempt: 2, Err: &Loss{Cause: CauseRefused}},
		"retrying: nats://a:1: the server is back, and the client waits for the messages of the outage, for at most 35.00 s": {
			Kind: EventRetrying, Server: "nats://a:1", At: at, Next: at.Add(35 * time.Second), Attempt: 9, Err: clienterr.ErrAwaitsQueued},
		"resumed: nats://a:1: messages published from 03:04:05.678 to 03:04:08.878 may be missing": {Kind: EventResumed, Server: "nats://a:1",
			DeafFrom: at, DeafTo: at.Add(3200 * time.Millisecond)},
		"resumed: nats://b:1: no message was missed; queue groups may miss more, until the silent connection or its server's routes are closed": {
			Kind: EventResumed, Server: "nats://b:1", QueueGroupsAtRisk: true},
		"resumed: nats://b:1: no message was missed; the old server may not have passed on all messages that it has confirmed": {
			Kind: EventResumed, Server: "nats://b:1", ConfirmedAtRisk: true},
		"caught up: s: 0 messages received late; no message was missed": {Kind: EventCaughtUp, Subject: "s", NoneMissed: true},
		"caught up: s: the stream had removed 5 messages":               {Kind: EventCaughtUp, Subject: "s", Dropped: Tally{Messages: 5}},
		"caught up: s: the stream had removed up to 5 messages":         {Kind: EventCaughtUp, Subject: "s", Dropped: Tally{Messages: 5}, MayCountOthers: true},
		"caught up: s: it is unknown whether the stream had removed unread messages: it deleted messages while this reader was away, or the check failed": {Kind: EventCaughtUp, Subject: "s"},
		"caught up: s: new stream": {Kind: EventCaughtUp, Subject: "s", Err: errors.New("new stream")},

		"protected: also subscribed at nats://b:1":                                 {Kind: EventProtected, Server: "nats://b:1"},
		"unprotected: nats://a:1: the server is not in a cluster":                  {Kind: EventUnprotected, Server: "nats://a:1", Err: ErrNoCluster},
		"unprotected: nats://a:1: no connection to a second server of the cluster": {Kind: EventUnprotected, Server: "nats://a:1", Err: ErrNoSecondServer},
		"lines differ: nats://a:1: s: messages arrive only from the second server; a route of the cluster may be down": {
			Kind: EventLinesDiffer, Server: "nats://a:1", Subject: "s", Err: ErrMainBehind},
		"lines differ: nats://b:1: s: messages do not arrive from the second server; a route of the cluster may be down": {
			Kind: EventLinesDiffer, Server: "nats://b:1", Subject: "s", Err: ErrSecondBehind},
		"lame duck: nats://a:1":                                 {Kind: EventLameDuck, Server: "nats://a:1"},
		"slow consumer: s: full":                                {Kind: EventSlowConsumer, Subject: "s", Err: errors.New("full")},
		"server error: nats://a:1: 'x'":                         {Kind: EventServerError, Server: "nats://a:1", Err: &ServerError{"x"}},
		"closed; 2 messages (20 bytes) unconfirmed":             {Kind: EventClosed, Unconfirmed: Tally{2, 20}},
		"connected: nats://a:1 (dropped before this: 3 events)": {Kind: EventConnected, Server: "nats://a:1", Missed: 3},
	} {
		if got := e.String(); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	var ne net.Error = loss
	if !ne.Timeout() || !loss.Cause.Stale() || CauseReset.Stale() {
		t.Error("a stale connection is a timeout")
	}
	for d, want := range map[time.Duration]string{0: "0 ms", 999 * time.Millisecond: "999 ms",
		time.Second: "1.00 s", 7875 * time.Second: "2h11m15s"} {
		if got := humantime.Text(d); got != want {
			t.Errorf("%v: %s, want %s", d, got, want)
		}
	}
}
