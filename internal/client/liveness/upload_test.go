package liveness

import (
	"math"
	"testing"

	"vigil/connection"
)

func TestUploadWithAMissingSegment(t *testing.T) {
	var u upload
	for _, step := range []struct {
		what          string
		acked, window int64
		delivered     int
		want          bool
	}{
		{"the PING begins to wait", 90_000, 170_000, 85, false},
		{"the server reads", 94_000, 170_000, 88, true},
		{"segments arrive after a missing one", 94_000, 170_000, 97, true},
		{"nothing arrives", 94_000, 170_000, 97, false},
		{"more segments arrive", 94_000, 170_000, 160, true},
		{"the missing one arrives, and the server does not read", 200_000, 64_000, 161, false},
		{"segments arrive after another missing one", 200_000, 64_000, 170, false},
		{"the server reads again", 200_000, 170_000, 170, true},
		{"more segments arrive", 200_000, 170_000, 180, true},
	} {
		var f Facts
		f.Unanswered = 1
		f.OldestEnd = math.MaxInt64
		f.Window = step.window
		f.TCP = connection.TCPEvidence{Known: true, Acked: step.acked, Delivered: step.delivered}
		if got := u.step(&f); got != step.want {
			t.Errorf("%s: progress is %t, want %t", step.what, got, step.want)
		}
	}
}
