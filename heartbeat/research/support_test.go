package research

import (
	"errors"
	"strings"
	"testing"
	"time"

	"vigil/heartbeat"
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func since(t time.Time) time.Duration { return t.Sub(epoch) }

// answerProbes answers the next n probes, each after trip. It returns the time of the last answer.
func answerProbes(d heartbeat.Detector, n int, trip time.Duration) (now time.Time) {
	for n > 0 && d.State() != heartbeat.StateDead {
		if sent := d.Next(); d.Step(sent) == heartbeat.Probe {
			now = sent.Add(trip)
			d.Answered(sent, now)
			n--
		}
	}
	return now
}

// untilDead calls Step for a silent peer, and returns the Evidence at the end.
func untilDead(d heartbeat.Detector) heartbeat.Evidence {
	for {
		now := d.Next()
		action := d.Step(now)
		if action == heartbeat.Dead {
			return d.Evidence(now)
		}
	}
}

// wantConfigError checks that Validate returns a *ConfigError that begins with want, or nil if want
// is empty.
func wantConfigError(t *testing.T, m heartbeat.Method, want string) {
	t.Helper()
	err := m.Validate()
	if want == "" {
		if err != nil {
			t.Errorf("%+v: %v", m, err)
		}
		return
	}
	if _, ok := errors.AsType[*heartbeat.ConfigError](err); !ok || !strings.HasPrefix(err.Error(), "heartbeat: config: "+want) {
		t.Errorf("%+v: error %v, want a *ConfigError with %q", m, err, want)
	}
}
