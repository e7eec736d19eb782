package jetstream

import (
	"fmt"
	"testing"
	"time"

	"vigil/broker"
	"vigil/broker/internal/service"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

// ReportStreams calls the session until the report is complete.
func TestReportStreamsTakesAllSteps(t *testing.T) {
	const consumers = 450
	streams := New(Config{}).(*streamService)
	b, err := broker.Start(broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{streams}})
	testenv.Must(t, err)
	t.Cleanup(func() { stop(t, b) })
	nc := streamtest.Connect(t, b.URL())
	create := func(request string) {
		if err := streamtest.Ask(t, nc, request)["error"]; err != nil {
			t.Fatal(request, err)
		}
	}
	create(`$JS.API.STREAM.CREATE.S {"name":"S","storage":"memory"}`)
	for i := range consumers {
		create(fmt.Sprintf(`$JS.API.CONSUMER.CREATE.S.c%d {"stream_name":"S","config":{"durable_name":"c%[1]d"}}`, i))
	}
	q := service.StreamQuery{Accounts: true, Limit: 1, Streams: true, Consumers: true}

	steps := 0
	countSteps := func(s *session) {
		for r := s.beginReport(q); !r.IsDone(); steps++ {
			r.Fill(&s.shared, time.Now())
		}
	}
	testenv.Eventually(t, "a call of the session", func() bool { return streams.call(countSteps) })
	if steps < 3 {
		t.Fatalf("the report takes %d steps, want at least 3: the test needs more consumers", steps)
	}

	var report *service.StreamReport
	testenv.Eventually(t, "a report", func() bool {
		report = streams.ReportStreams(q) // nil after reportTimeout, on a slow machine
		return report != nil
	})
	if got := len(report.Accounts[0].Streams[0].Consumers); got != consumers {
		t.Errorf("the report has %d consumers, want %d", got, consumers)
	}
}
