package brokercmd

import (
	"errors"
	"strings"
	"testing"

	"vigil/broker"
	"vigil/broker/jetstream"
)

type failedStreams struct{ broker.Participant }

func (failedStreams) HasFailed() bool { return true }

func TestOnlyACleanStopIsLoggedAsOne(t *testing.T) {
	healthy := jetstream.New(jetstream.Config{})
	if _, ok := healthy.(stopReporter); !ok {
		t.Fatal("the streams do not report their failure")
	}
	for _, c := range []struct {
		streams broker.Participant
		err     error
		want    string
	}{
		{nil, nil, "vigil: the broker has stopped\n"},
		{healthy, nil, "vigil: the broker has stopped\n"},
		{healthy, errors.New("too late"), "vigil: error while stopping: too late\n"},
		{failedStreams{}, nil, "vigil: error while stopping: the streams had failed"},
	} {
		var out strings.Builder
		s := &service{streams: c.streams, log: &brokerLog{program: "vigil", out: logFile{stderr: &out}}}
		s.logStop(c.err)
		if got := out.String(); !strings.HasPrefix(got, c.want) || strings.Count(got, "\n") != 1 {
			t.Errorf("the log is %q, want %q", got, c.want)
		}
	}
}
