package experiments

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// Idle counts the packets of subscribers that receive no messages.
type Idle struct {
	// Window is how long packets are counted. 0 means 30 s.
	Window time.Duration
}

// idleWarmUp is how long the connections are idle before packets are counted, because brokers send more packets to new
// connections.
const idleWarmUp = 5 * time.Second

// Cost has the traffic of one client's idle connection to one broker, in both directions together.
type Cost struct {
	Broker     string  `json:"broker"`
	Contender  string  `json:"contender"`
	BytesPerS  float64 `json:"bytes_per_s"`
	FramesPerS float64 `json:"frames_per_s"`
	WindowS    float64 `json:"window_s"` // how long packets were counted, in seconds
	about      string  // what the client does, for the table
}

func (i Idle) window() time.Duration { return cmp.Or(i.Window, 30*time.Second) }

// Length returns how long the run takes once its processes have started.
func (i Idle) Length() time.Duration { return idleWarmUp + i.window() }

// Run measures all clients with all brokers at the same time. The process must be isolated
// (fault.RunIsolated).
func (i Idle) Run(ctx context.Context) ([]Cost, error) {
	count := func(ctx context.Context, s *lab.Stage) error { return s.CountTraffic(ctx, i.window()) }
	idle := lab.Fault{Idle: true, Healthy: idleWarmUp, During: count}
	var stages []*lab.Stage
	for _, broker := range lab.Brokers() {
		stages = append(stages, &lab.Stage{Broker: broker, Clients: lab.ForIdle(), Interval: 50 * time.Millisecond, Fault: idle})
	}
	if err := lab.PlayTogether(ctx, fault.PacketsDropped, stages); err != nil {
		return nil, err
	}
	var costs []Cost
	for _, s := range stages {
		for _, c := range s.Members {
			costs = append(costs, Cost{s.Broker, c.Name, c.BytesPerS, c.PacketsPerS, i.window().Seconds(), c.About})
		}
	}
	return costs, nil
}

// WriteCosts writes the costs as a table.
func WriteCosts(w io.Writer, costs []Cost) {
	t := report.NewTable(w, "broker", "client", "bytes/s", "frames/s", "what it does")
	t.SetColumnConfigs([]table.ColumnConfig{
		{Name: "broker", AutoMerge: true},
		{Name: "what it does", WidthMax: 24, WidthMaxEnforcer: text.WrapSoft}, // fits a terminal of 80
	})
	for k, c := range costs {
		if k > 0 && costs[k-1].Broker != c.Broker {
			t.AppendSeparator()
		}
		t.AppendRow(table.Row{c.Broker, c.Contender, fmt.Sprintf("%.1f", c.BytesPerS), fmt.Sprintf("%.2f", c.FramesPerS), c.about})
	}
	t.Render()
	fmt.Fprintln(w, "Per idle connection, both directions together, with Ethernet headers and TCP acknowledgements.")
}
