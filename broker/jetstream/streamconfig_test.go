package jetstream

import (
	"encoding/json"
	"testing"
)

// Unsupported fields are allowed if they have a default value: the nats tool always sends all
// fields.
func TestUnsupportedFields(t *testing.T) {
	for value, want := range map[string]bool{
		"": true, "null": true, "false": true, `{"cluster":"","tags":null}`: true, `"0001-01-01T00:00:00Z"`: true,
		"true": false, "1": false, `{"cluster":"east"}`: false, `[{}]`: false, `"2030-01-01T00:00:00Z"`: false,
	} {
		if got := isEmpty(json.RawMessage(value)); got != want {
			t.Errorf("%s: %v, want %v", value, got, want)
		}
	}
	r := newTestEngine(t)
	r.api("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"name":"c","durable_name":"c","pause_until":"0001-01-01T00:00:00Z","priority_groups":null}}`)
}

// Clients use the longest duration for "never".
func TestLongestDurations(t *testing.T) {
	const longest = "9223372036854775807"
	r := newTestEngine(t)
	r.api("STREAM.UPDATE.S", `{"name":"S","subjects":["s.>"],"storage":"memory","max_age":`+longest+`,"duplicate_window":`+longest+`}`)
	r.publish("one")
	r.consumer(`"ack_policy":"explicit","ack_wait":` + longest)
	r.expect("the first delivery", r.pull("A", `{"batch":2,"expires":`+longest+`}`), "A: one")
	r.expect("no redelivery", r.advance(1<<40))
}
