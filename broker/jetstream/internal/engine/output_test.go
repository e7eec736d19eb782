package engine

import (
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/archive"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/streamtest"
)

// A stream stores no message with a subject that would break the protocol line of its delivery.
func TestRestoredScheduleWithAnInvalidTarget(t *testing.T) {
	for name, header := range map[string]string{"spaces": "Nats-Schedule-Target: a b c d\r\n", "none": ""} {
		t.Run(name, func(t *testing.T) {
			r, warnings := newTransferEngine(t), 0
			r.engine.warn = func(string, ...any) { warnings++ }
			entries := streamtest.EntriesOf(t, `{"messages":1,"first_seq":1,"last_seq":1}`, func(w *archive.Writer) {
				w.Message(&archive.Message{Seq: 1, Time: r.engine.clock.Wall(), Subject: []byte("b"), Payload: []byte("text"),
					Header: []byte("NATS/1.0\r\nNats-Schedule: @every 1s\r\n" + header + "\r\n")})
			})
			r.expectParts("restore", r.restore(`,"allow_msg_schedules":true`, streamtest.Compress(entries), 1000), `"messages":1`)
			r.advance(time.Second)
			r.expectParts("after the schedule", r.answerTo("STREAM.INFO.B", ""), `"last_seq":1,`)
			r.api("CONSUMER.CREATE.B.c", `{"stream_name":"B","config":{"durable_name":"c","ack_policy":"explicit"}}`)
			sent := sentTo("inbox", r.send(sidAPI, api.Prefix+"CONSUMER.MSG.NEXT.B.c", "inbox", "5"))
			if len(sent) != 1 || warnings != 1 {
				t.Errorf("got %q and %d warnings, want only the schedule, and one warning", sent, warnings)
			}
		})
	}
}

func TestAnswerAboveTheLimitOfTheProtocol(t *testing.T) {
	r, part := newTestEngine(t), make([]byte, 1<<20)
	var text api.EncodedJSON
	for range 1000 {
		text = append(text, part)
	}
	r.engine.answer(&api.Request{Reply: []byte("inbox"), Kind: "stream_info"}, text, nil)
	if got := string(r.engine.out.Data); !strings.Contains(got, "the answer is too large") {
		t.Errorf("got %.200q", got)
	}
}
