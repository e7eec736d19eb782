package experiments

import (
	"context"
	"io"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// Restart is one step of a rolling restart: the subscribers' server, one of three nats-servers, ends in lame duck mode
// and starts again. The publisher is at another server.
type Restart struct{}

// restartInterval is the time between two messages. A reconnect takes only milliseconds, so a lower rate would hide its loss.
const restartInterval = time.Millisecond

// Length is roughly how long the run takes.
func (Restart) Length() time.Duration { return 10 * time.Second }

// RestartResult is the result of one subscriber.
type RestartResult struct {
	Contender string `json:"contender"`
	Missed    int    `json:"missed"`
	// Resumed is set if the subscriber received messages at the end of the run.
	Resumed bool `json:"resumed"`
}

// Run returns a result for each subscriber. This process must have been started by fault.RunIsolated.
func (Restart) Run(ctx context.Context) ([]RestartResult, error) {
	stage := &lab.Stage{
		Broker: lab.NATSCluster, LameDuck: true, Clients: lab.ForRestart(), Interval: restartInterval,
		Fault: lab.Fault{Healthy: 2 * time.Second, During: lab.RestartServer, After: 3 * time.Second}, // nats.go may wait 2 s before it reconnects
	}
	if err := lab.PlayTogether(ctx, fault.PacketsDropped, []*lab.Stage{stage}); err != nil {
		return nil, err
	}
	var all []RestartResult
	for _, c := range stage.Members {
		r, _ := c.Trace.Measure()
		all = append(all, RestartResult{Contender: c.Name, Missed: r.Missed, Resumed: r.Resumed})
	}
	return all, nil
}

// WriteRestart writes the results as a table.
func WriteRestart(w io.Writer, results []RestartResult) {
	t := report.NewNumberTable("subscriber", "receives again", "missed")
	for _, r := range results {
		resumed := "no"
		if r.Resumed {
			resumed = "yes"
		}
		t.AppendRow(table.Row{clientNames[r.Contender], resumed, r.Missed})
	}
	report.WriteNumberTable(w, t)
}
