package doctor

import (
	"encoding/json"
	"strings"
	"testing"

	"vigil/internal/testenv"
)

func TestNoRemedyRemovesJobs(t *testing.T) {
	full := quota{used: 2, limit: 1}
	for _, s := range []streamSpace{
		{MaxMessages: 1},
		{MaxBytes: 1},
		{server: full},
		{account: full},
	} {
		s.Retention, s.Discard, s.messages, s.bytes = "workqueue", "new", 1, 1
		if remedy := s.refusal("JOBS").Remedy; strings.Contains(remedy, "remove") {
			t.Errorf("%+v: %s", s, remedy)
		}
	}
}

// Without a setting, a server reports the size of its disk as its limit.
func TestRemedyForAFullServer(t *testing.T) {
	s := streamSpace{server: quota{used: 2, limit: 1}}
	if remedy := s.refusal("ORDERS").Remedy; !strings.HasPrefix(remedy, "free space") {
		t.Errorf("the remedy is %q", remedy)
	}
}

func TestOneLargeJobFillsNoQueue(t *testing.T) {
	s := streamSpace{Retention: "workqueue", Discard: "new", MaxBytes: 1 << 20, messages: 1, bytes: 600 << 10}
	if f := s.refusal("JOBS"); f.Level != Warning {
		t.Errorf("%+v", f)
	}
}

func TestStreamLimits(t *testing.T) {
	for _, tc := range []struct {
		config, account string // JSON keys; the stream has 10 messages of 100 bytes
		status          Level
		want            string
	}{
		{`"discard":"old","max_msgs":10,"max_bytes":1000`, "", Note, "no problem"},
		{`"discard":"new","max_msgs":-1,"max_bytes":-1`, `"storage":1000,"limits":{"max_storage":-1}`, Note, "no problem"},
		{`"discard":"new","max_msgs":11,"max_bytes":1100`, "", Note, "no problem"},
		{`"discard":"new","max_msgs":10`, "", Critical, "max_msgs with 10 messages"},
		{`"discard":"new","max_msgs":10,"max_msgs_per_subject":1`, "", Warning, "may refuse"},
		{`"discard":"new","max_bytes":1000`, "", Critical, "max_bytes"},
		{`"discard":"new","max_bytes":1099`, "", Warning, "max_bytes"},
		{`"discard":"new","max_bytes":1099,"retention":"workqueue"`, "", Critical, "refuses"},
		{`"discard":"new","max_bytes":1099,"retention":"workqueue"`, "", Critical, "only a job below the average size may still fit"},
		{`"retention":"workqueue"`, `"storage":1000,"limits":{"max_storage":1099}`, Critical, "refuses"},
		{`"sealed":true`, "", Critical, "sealed"},
		{`"storage":"memory"`, `"storage":1000,"limits":{"max_storage":1000}`, Note, "no problem"},
		{`"storage":"memory"`, `"memory":1000,"limits":{"max_memory":1000}`, Critical, "its account"},
		{`"num_replicas":3`, `"storage":3000,"limits":{"max_storage":3200}`, Warning, "its account"},
		{`"num_replicas":3`, `"tiers":{"R3":{"storage":3000,"limits":{"max_storage":1100}}}`, Note, "no problem"},
		{`"num_replicas":3`, `"tiers":{"R3":{"storage":3000,"limits":{"max_storage":1000}}}`, Critical, "its account"},
	} {
		s := withStreams(t, `[{"name":"S","config":{"subjects":["orders"],`+tc.config+`},"state":{"messages":10,"bytes":1000},
			"consumer_detail":[{"name":"c","num_waiting":1}]}]`)
		var info accountInfo
		testenv.Must(t, json.Unmarshal([]byte("{"+tc.account+"}"), &info))
		stream := &s.Servers[0].Streams[0]
		stream.accountQuota = info.quotaFor(stream)
		r := Diagnose("orders", "", s, nil)
		if r.Status != tc.status || !strings.Contains(r.Summary, tc.want) {
			t.Errorf("%+v:\n%s", tc, r.Text())
		}
	}
}
