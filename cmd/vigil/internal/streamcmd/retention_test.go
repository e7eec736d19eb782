package streamcmd

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
	"vigil/publisher"
)

func TestRetentions(t *testing.T) {
	for text, want := range map[string]bool{"limits": false, "work": true, "workq": true, "workqueue": true} {
		got := !want
		if err := (retentionFlag{&got}).Set(text); err != nil || got != want {
			t.Errorf("%q: work queue %t, error %v", text, got, err)
		}
	}
	for text, want := range map[string]string{"": "limits or work", "queue": "limits or work", "interest": "no consumer"} {
		if err := (retentionFlag{new(bool)}).Set(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}
}

func TestWorkQueueHasNoMaxAge(t *testing.T) {
	f := addFlags{subjects: "jobs", stream: publisher.StreamConfig{WorkQueue: true, MaxAge: time.Hour}}
	if _, err := f.config("JOBS", false); err == nil || !strings.Contains(err.Error(), "--max-age would remove unfinished jobs") {
		t.Errorf("got %v", err)
	}
}

func TestNoRemedyRemovesAWorkQueue(t *testing.T) {
	for _, wantsWorkQueue := range []bool{false, true} {
		if remedy := remedyForDifference(true, wantsWorkQueue); strings.Contains(remedy, "stream rm") {
			t.Error(remedy)
		}
	}
}

func TestInfoShowsALimitThatRemovesJobs(t *testing.T) {
	for _, refuses := range []bool{false, true} {
		queue := jsapi.StreamSettings{Retention: jsapi.WorkQueue, Discard: jsapi.DiscardNew, MaxBytes: 100, MaxPerSubject: 5, DiscardNewPerSubject: refuses}
		text := fmt.Sprint(describe(streamInfo{Config: queue}))
		if strings.Contains(text, "oldest") == refuses {
			t.Errorf("discard_new_per_subject %t: %s", refuses, text)
		}
	}
}
