package monitor

import (
	"slices"
	"testing"

	"vigil/broker/internal/service"
	"vigil/internal/doctor"
)

// brokenStore is a Source whose streams give no report.
type brokenStore struct{ patient }

func (brokenStore) Streams(service.StreamQuery) *service.StreamReport { return nil }

func TestPageShowsABrokenStore(t *testing.T) {
	m := &Monitor{source: brokenStore{patient{streams: "broken", down: true}}}
	var server doctor.Server
	m.addStreams(&server)
	if !slices.Equal(server.StreamProblems, []string{"broken"}) {
		t.Errorf("problems: %q", server.StreamProblems)
	}
}
