package jetstream

import (
	"fmt"
	"strings"
	"testing"

	"vigil/broker"
	"vigil/broker/internal/service"
	"vigil/broker/jetstream/internal/api"
	"vigil/internal/testsupport/testenv"
)

// A report that fits is never refused. One with twice the allowed length is refused before anything is described.
func TestReportLength(t *testing.T) {
	const consumer, stream = `CONSUMER.CREATE.S.c# {"stream_name":"S","config":{"durable_name":"c#"%s}}`, `STREAM.CREATE.n# {"name":"n#","storage":"memory"%s}`
	metadata := `,"metadata":{"k":"` + strings.Repeat("ä<", 1000) + `"}`
	for name, request := range map[string]string{
		"consumers":       fmt.Sprintf(consumer, ""),
		"push consumers":  fmt.Sprintf(consumer, `,"deliver_subject":"d.d"`),
		"large consumers": fmt.Sprintf(consumer, metadata),
		"streams":         fmt.Sprintf(stream, ""),
		"large streams":   fmt.Sprintf(stream, metadata),
		"sources":         fmt.Sprintf(stream, `,"sources":[{"name":"S","filter_subject":"`+strings.Repeat("x", 1000)+`"}]`),
	} {
		t.Run(name, func(t *testing.T) {
			streams := New(Config{}).(*streamService)
			b, err := broker.Start(broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{streams}})
			testenv.Must(t, err)
			defer stop(t, b)
			nc := connect(t, b.URL())
			ask(t, nc, `$JS.API.STREAM.CREATE.S {"name":"S","subjects":["*"],"storage":"memory"}`)
			for i := range 100 {
				numbered := strings.NewReplacer("#", fmt.Sprint(i), `"storage"`, fmt.Sprintf(`"subjects":["n.%d"],"storage"`, i))
				if err := ask(t, nc, api.Prefix+numbered.Replace(request))["error"]; err != nil {
					t.Fatal(err)
				}
			}
			for _, config := range []bool{false, true} {
				report := func(maxLength int) *service.StreamReport {
					return streams.ReportStreams(service.StreamQuery{Accounts: true, Limit: 1, Streams: true, Consumers: true, Config: config, MaxLength: int64(maxLength)})
				}
				length := len(api.Encode(report(0).Accounts))
				if report(length).TooLong {
					t.Errorf("config %v: a report of %d bytes is refused although it fits", config, length)
				}
				if r := report(length / 2); !r.TooLong || len(r.Accounts) > 0 {
					t.Errorf("config %v: a report of %d bytes is built although only half of it fits", config, length)
				}
			}
		})
	}
}
