package output

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"vigil/connection"
	"vigil/subscriber"
)

// Each record is one line of valid JSON.
func TestRecords(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for want, r := range map[string]Record{
		`{"type":"message","time":"2026-01-02T03:04:05Z","subject":"a","data":""}`:                                             MessageOf(&subscriber.Msg{Subject: "a"}, at),
		`{"type":"message","time":"2026-01-02T03:04:05Z","subject":"a","header":{"K":["v"]},"data":"<&>\n\"` + "\u2028" + `"}`: MessageOf(&subscriber.Msg{Subject: "a", Header: subscriber.Header{"K": {"v"}}, Data: []byte("<&>\n\"\u2028")}, at),
		`{"type":"message","time":"2026-01-02T03:04:05Z","subject":"a","reply":"r","base64":"/w=="}`:                           MessageOf(&subscriber.Msg{Subject: "a", Reply: "r", Data: []byte{0xff}}, at),
		`{"type":"event","time":"2026-01-02T03:04:05Z","event":"lost","server":"nats://a:1","cause":"closed by peer","unconfirmed":2,"text":"lost: nats://a:1: closed by peer; 2 messages (9 bytes) unconfirmed"}`: EventOf(subscriber.Event{
			Kind: subscriber.EventLost, At: at, Server: "nats://a:1", Loss: &subscriber.Loss{Cause: subscriber.CauseClosed}, Unconfirmed: subscriber.Tally{Messages: 2, Bytes: 9}}),
		`{"type":"event","time":"2026-01-02T03:04:05Z","event":"retrying","server":"nats://a:1","attempt":3,"text":"retrying: nats://a:1: attempt 3 in 0 ms (no)","error":"no"}`: EventOf(subscriber.Event{
			Kind: subscriber.EventRetrying, At: at, Next: at, Server: "nats://a:1", Attempt: 3, Err: errors.New("no")}),
	} {
		got := string(Encode(r))
		want = strings.ReplaceAll(want, "\u2028", `\u2028`)
		if got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		if !json.Valid([]byte(got)) || strings.Contains(got, "\n") {
			t.Errorf("not one line of JSON: %s", got)
		}
	}
}

func TestRecordsOfSecondLineEvents(t *testing.T) {
	t.Parallel()
	for want, e := range map[string]subscriber.Event{
		`"event":"protected","server":"nats://b:1"`: {Kind: subscriber.EventProtected, Server: "nats://b:1"},
		`"subject":"a","event":"lines differ","server":"nats://a:1"`: {
			Kind: subscriber.EventLinesDiffer, Server: "nats://a:1", Subject: "a", Err: subscriber.ErrMainBehind},
		`"queue_groups_at_risk":true`:  {Kind: subscriber.EventResumed, QueueGroupsAtRisk: true},
		`"publishers_at_risk":true`:    {Kind: subscriber.EventResumed, PublishersAtRisk: true},
		`publishers at the old server`: {Kind: subscriber.EventResumed, PublishersAtRisk: true},
		`"may_count_others":true`:      {Kind: subscriber.EventCaughtUp, MayCountOthers: true},
		`"dropped":3`:                  {Kind: subscriber.EventLinesDiffer, Dropped: connection.Tally{Messages: 3}},
		`"deaf_from":"1970-01-01T00:00:01Z","deaf_to":"1970-01-01T00:00:02Z"`: {
			Kind: subscriber.EventLinesDiffer, DeafFrom: time.Unix(1, 0).UTC(), DeafTo: time.Unix(2, 0).UTC()},
	} {
		if got := string(Encode(EventOf(e))); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s in it", got, want)
		}
	}
}
