package liveness

import (
	"math"
	"testing"

	"vigil/connection"
)

// uploadStep is the kernel's data at one check, and whether that is progress.
type uploadStep struct {
	what          string
	acked, window int64
	delivered     int
	hasGap        bool
	want          bool
}

const gap, noGap = true, false

func checkUpload(t *testing.T, steps []uploadStep) {
	t.Helper()
	var u upload
	for _, step := range steps {
		var f ConnFacts
		f.Unanswered = 1
		f.OldestEnd = math.MaxInt64
		f.ServerBuffer = ServerBuffer{Window: step.window, HasGap: step.hasGap}
		f.TCP = connection.TCPEvidence{Known: true, Acked: step.acked, Delivered: step.delivered}
		if got := u.step(&f); got != step.want {
			t.Errorf("%s: progress is %t, want %t", step.what, got, step.want)
		}
	}
}

func TestUploadWithAMissingSegment(t *testing.T) {
	checkUpload(t, []uploadStep{
		{"the PING begins to wait", 90_000, 170_000, 85, noGap, false},
		{"the server reads", 94_000, 170_000, 88, noGap, true},
		{"segments arrive after a missing one", 94_000, 170_000, 97, gap, true},
		{"nothing arrives", 94_000, 170_000, 97, gap, false},
		{"more segments arrive", 94_000, 170_000, 160, gap, true},
		{"the missing one arrives, and the server does not read", 200_000, 64_000, 161, noGap, false},
		{"segments arrive after another missing one", 200_000, 64_000, 170, gap, false},
		{"the server reads again", 200_000, 170_000, 170, gap, true},
		{"more segments arrive", 200_000, 170_000, 180, gap, true},
	})
}

// The first three steps are those of a healthy server behind a link of 1 Mbit/s. Its window counts in units of 1,024 bytes.
func TestUploadWithARoundedWindow(t *testing.T) {
	for _, hasGap := range []bool{gap, noGap} {
		checkUpload(t, []uploadStep{
			{"the PING begins to wait", 101_579, 86_016, 78, noGap, false},
			{"one segment arrives, and the window shrinks by one unit", 103_027, 84_992, 86, hasGap, hasGap},
			{"segments arrive after a missing one", 103_027, 84_992, 92, gap, true},
			{"the missing one arrives, and another is still missing", 133_435, 55_296, 98, gap, true},
			{"more segments arrive", 133_435, 55_296, 104, gap, true},
		})
	}
}

// The kernel of a stopped server takes data in small steps.
func TestUploadToAStoppedServer(t *testing.T) {
	checkUpload(t, []uploadStep{
		{"the PING begins to wait", 100_000, 80_000, 70, noGap, false},
		{"the buffer fills", 105_000, 75_000, 74, noGap, false},
		{"the buffer fills further", 110_000, 70_000, 78, noGap, false},
		{"segments arrive after a missing one", 110_000, 70_000, 85, gap, false},
	})
}

// The server's kernel has the PING. Its PONG is overdue, unless our reader waits for a write.
func TestUploadThatHoldsTheReader(t *testing.T) {
	for _, tc := range []struct {
		what             string
		reading, writing bool
		window           int64
		want             bool
	}{
		{"the reader waits for the write", false, true, 800_000, true},
		{"the reader waits, and the server does not read", false, true, 790_000, false},
		{"the reader waits for data", true, true, 800_000, false},
		{"the program holds the reader", false, false, 800_000, false},
	} {
		f := ConnFacts{Reading: tc.reading, Writing: tc.writing, Unanswered: 2, OldestEnd: 538_211}
		f.TCP = connection.TCPEvidence{Known: true, Acked: 600_000}
		f.Window = 800_000
		var u upload
		u.step(&f)
		f.TCP.Acked += 10_000
		f.Window = tc.window
		if got := u.step(&f); got != tc.want {
			t.Errorf("%s: progress is %t, want %t", tc.what, got, tc.want)
		}
	}
}
