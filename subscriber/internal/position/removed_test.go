package position

import (
	"slices"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

func TestOnlyALastingRetryLooksForARemoval(t *testing.T) {
	for name, c := range map[string]struct {
		passes      int
		secondsEach int64 // for which one message is the first
		want        []int64
	}{
		"slow handler":  {1, 100, nil},
		"short faults":  {2, 15, nil},
		"lasting fault": {2, 100, []int64{20, 40}},
	} {
		var check removalCheck
		var got []int64
		for second := range int64(50) {
			first := unackedMsg{ID: ID{seq: uint64(1 + second/c.secondsEach)}, passes: c.passes}
			isDue := check.take(&unackedMsgs{unhandled: []unackedMsg{first}}, time.Unix(second, 0))
			if isDue {
				got = append(got, second)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: checks at %v s, want %v", name, got, c.want)
		}
	}
}

func TestRemovalOfARetriedMessage(t *testing.T) {
	type server struct {
		jsapi.Consumer
		stream     jsapi.Stream
		ackSubject string
	}
	finish := func(s *server) { s.AckFloor.Stream = 5 }
	makeHole := func(s *server) { s.stream.State.Deleted = []uint64{5} }
	cutFront := func(s *server) { s.stream.State.FirstSeq = 6 }
	maxMsgs := func(s *server) { s.stream.Config.MaxMsgs = 4 }
	maxAge := func(s *server) { s.stream.Config.MaxAge = time.Minute }
	maxDeliver := func(s *server) { s.Config.MaxDeliver = 3 }
	replaceConsumer := func(s *server) { s.Config.StartSeq, s.ackSubject = 6, "" }
	replaceStream := func(s *server) { s.stream.Created, s.stream.State.FirstTime = s.stream.Timestamp, s.stream.Timestamp }
	type changes []func(*server)
	for name, c := range map[string]struct {
		changes changes
		want    removal
	}{
		"stored":                   {changes{maxMsgs, maxAge}, notRemoved},
		"before a new consumer":    {changes{replaceConsumer}, notRemoved},
		"terminated":               {changes{finish}, removedOnPurpose},
		"deleted":                  {changes{makeHole}, removedOnPurpose},
		"purged":                   {changes{cutFront}, removedOnPurpose},
		"deleted, with max_msgs":   {changes{maxMsgs, makeHole}, removedOnPurpose},
		"deleted with max_deliver": {changes{maxDeliver, makeHole, finish}, removedOnPurpose},
		"pushed out":               {changes{maxMsgs, cutFront, finish}, maybeEvicted},
		"expired":                  {changes{maxAge, cutFront, finish}, maybeEvicted},
		"at max_deliver":           {changes{maxDeliver, finish}, maybeEvicted},
		"from an earlier stream":   {changes{replaceStream, cutFront}, maybeEvicted},
	} {
		stored := time.Unix(1000, 0)
		s := server{ackSubject: "ack", Unacked: 1, Delivered: jsapi.Position{Stream: 9}}
		s.stream = jsapi.Stream{Timestamp: stored.Add(time.Hour), State: jsapi.StreamState{Messages: 4, FirstSeq: 1, LastSeq: 9}}
		for _, change := range c.changes {
			change(&s)
		}
		m := unackedMsg{ID: ID{5, stored.UnixNano()}, ackSubject: s.ackSubject}
		if got := removalOf(m, &s.Consumer, &s.stream); got != c.want {
			t.Errorf("%s: got removal %d, want %d", name, got, c.want)
		}
	}
}

func TestRetryRequestsNoLongListOfHoles(t *testing.T) {
	for _, c := range []struct {
		batch int
		holes uint64
		want  bool
	}{{1, 0, false}, {1, 1000, true}, {1, 5000, false}, {2, 5000, true}, {2, 20_000, false}} {
		cursor := Cursor{unacked: unackedMsgs{unhandled: slices.Repeat([]unackedMsg{{passes: 2}}, c.batch)}}
		state := jsapi.StreamState{FirstSeq: 1, LastSeq: 100_000, Messages: 100_000 - c.holes}
		if got := cursor.NeedsHoles(&state); got != c.want {
			t.Errorf("a batch of %d and %d holes: got %t", c.batch, c.holes, got)
		}
	}
}
