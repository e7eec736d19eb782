package position

import (
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

func TestSignOfRestore(t *testing.T) {
	created := time.Unix(1e9, 0)
	type scene struct {
		stream      jsapi.Stream
		consumer    *jsapi.Consumer
		hasPosition bool
	}
	empty := func(s *scene) { s.stream.State = jsapi.StreamState{} }
	missing := func(s *scene) { s.consumer = nil }
	running := func(s *scene) { s.hasPosition = true }
	clustered := func(s *scene) { s.stream.Cluster.Name = "c" }
	interest := func(s *scene) { s.stream.Config.Retention = jsapi.Interest }
	for name, tc := range map[string]struct {
		changes []func(*scene)
		want    RestoreSign
	}{
		"a consumer from the backup is ahead": {nil, ShowsRestore},
		"it is not ahead":                     {[]func(*scene){func(s *scene) { s.stream.State.LastSeq = 9 }}, NoRestore},
		"it has never delivered":              {[]func(*scene){func(s *scene) { s.consumer.Delivered.Consumer = 0 }}, MayGrow},
		"the stream has a new message":        {[]func(*scene){func(s *scene) { s.stream.State.LastTime = s.stream.Timestamp }}, MayGrow},
		"the stream is two hours old":         {[]func(*scene){func(s *scene) { s.stream.Timestamp = created.Add(2 * time.Hour) }}, NoRestore},
		"an older server":                     {[]func(*scene){func(s *scene) { s.stream.Config.Metadata = nil }}, NoRestore},
		"a mirror":                            {[]func(*scene){func(s *scene) { s.stream.Config.Mirror = new(jsapi.Source) }}, NoRestore},
		"empty, for a running reader":         {[]func(*scene){empty, running}, ShowsRestore},
		"empty, for a new reader":             {[]func(*scene){empty}, MayGetOldFirst},
		"a new consumer":                      {[]func(*scene){missing}, NoRestore},
		"a new consumer in a cluster":         {[]func(*scene){missing, clustered}, MayGrow},
		"a new consumer of a new stream":      {[]func(*scene){missing, clustered, empty}, NoRestore},
		"a lost consumer":                     {[]func(*scene){missing, running}, MayGrow},
		"a lost consumer, empty":              {[]func(*scene){missing, running, empty}, MayGetOldFirst},
		"a lost consumer, empty, interest":    {[]func(*scene){missing, running, empty, interest}, NoRestore},
	} {
		old := created.Add(-time.Minute)
		s := scene{
			stream: jsapi.Stream{
				Created: created, Timestamp: created.Add(time.Second),
				Config: jsapi.StreamConfig{Metadata: map[string]string{"_nats.level": "5"}},
				State:  jsapi.StreamState{Messages: 4, FirstSeq: 1, LastSeq: 4, FirstTime: old, LastTime: old},
			},
			consumer: &jsapi.Consumer{Created: created, Delivered: jsapi.Position{Consumer: 9, Stream: 9}},
		}
		for _, change := range tc.changes {
			change(&s)
		}
		if got := SignOfRestore(&s.stream, s.consumer, s.hasPosition); got != tc.want {
			t.Errorf("%s: got %d, want %d", name, got, tc.want)
		}
	}
}
