package doctor

import (
	"fmt"
	"strings"
	"testing"
)

const fullStream = `"config":{"discard":"new","max_msgs":5},"state":{"messages":5}`

func TestStreamFaultsOnThePage(t *testing.T) {
	const stoppedDurable = `"consumer_detail":[{"name":"c","num_ack_pending":200,"config":{"ack_wait":5000000000,"max_ack_pending":256}}]`
	for _, tc := range []struct {
		stream  string
		want    Level
		text    string
		backlog uint64
	}{
		{`"state":{"messages":5}`, Note, "", 0},
		{`"config":{"sealed":true}`, Note, "", 0},
		{fullStream, Critical, "stream S refuses new messages", 0},
		{`"cluster":{}`, Critical, "stream S has no leader", 0},
		{`"mirror":{"name":"O","error":{"description":"not found"}}`, Warning, "stream S cannot copy the messages from stream O: not found", 0},
		{`"sources":[{"name":"A"},{"name":"B","error":{"description":"not found"}}]`, Warning, "from stream B", 0},
		{stoppedDurable, Warning, "consumer c of stream S has 200 unacknowledged messages", 200},
		{`"consumer_detail":[{"name":"c","num_pending":9,"num_ack_pending":7,"config":{"max_ack_pending":7}}]`, Warning, "max_ack_pending", 16},
	} {
		o := NewSurvey(withStreams(t, `[{"name":"S",`+tc.stream+`}]`), nil).Overview("", 1)
		row := o.Streams[0].worst()
		if o.Status != tc.want || row.Level != tc.want || row.Backlog != tc.backlog || tc.want > Note && !strings.Contains(o.Findings[0].Text, tc.text) {
			t.Errorf("%s: %s, %+v, %+v", tc.stream, o.Summary, o.Findings, o.Streams)
		}
	}
}

func TestStreamsAreSortedAndCounted(t *testing.T) {
	var streams []string
	for i := range maxStreams {
		streams = append(streams, fmt.Sprintf(`{"name":"A%d","consumer_detail":[{"name":"c","num_pending":9,"num_waiting":1}]}`, i))
	}
	for i := range maxFaults + 1 {
		streams = append(streams, fmt.Sprintf(`{"name":"Z%d",%s}`, i, fullStream))
	}
	o := NewSurvey(withStreams(t, "["+strings.Join(streams, ",")+"]"), nil).Overview("", 1)
	if o.Streams[0].Name != "Z0" || o.MoreStreams != maxFaults+1 || o.MoreFindings != 1 || !strings.HasSuffix(o.Summary, ": 51 stream faults") {
		t.Errorf("%s: first %s, %d more streams, %d more findings", o.Summary, o.Streams[0].Name, o.MoreStreams, o.MoreFindings)
	}
}
