package experiments

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// Alarms measures the disadvantages of a short detection time. There are two tests with a living server.
// In the first one, the network link to the client is overloaded, so PONGs arrive late: how often do
// clients close a working connection? In the second one, the server's process pauses: how many messages
// do clients miss because they have closed their connection?
type Alarms struct {
	// Window is how long the link is overloaded. 0 means a minute.
	Window time.Duration
}

// The overloaded link. The publisher sends four times as much data as the link can carry.
const (
	linkRate     = 1_000_000                                        // of the link, in bits per second
	linkQueue    = 30_000                                           // bytes that wait for the link
	linkInterval = 50 * time.Millisecond                            // between two messages
	linkSize     = 4 * linkRate / 8 / int(time.Second/linkInterval) // of a message, in bytes
)

func (a Alarms) window() time.Duration { return cmp.Or(a.Window, time.Minute) }

// Length returns how long the run takes after its processes have started.
func (a Alarms) Length() time.Duration { return a.window() + 2*time.Second }

// AlarmResult is the result of one client with one broker.
type AlarmResult struct {
	Broker    string `json:"broker"`
	Contender string `json:"contender"` // the client
	// FalseAlarmsPerMin is how many working connections per minute the client closed, because of the
	// overloaded link.
	FalseAlarmsPerMin float64 `json:"false_alarms_per_min"`
	// MissedInPause is the number of messages that the client missed because the server paused.
	MissedInPause int `json:"missed_in_pause"`
}

// Run runs both tests with all brokers at the same time. This process must have been started by
// fault.RunIsolated.
func (a Alarms) Run(ctx context.Context) ([]AlarmResult, error) {
	fullLink := lab.Fault{
		Begin:  lab.ImpairLinks(fault.ToHost, fault.Impairment{Rate: linkRate, Queue: linkQueue}),
		During: lab.Wait(a.window()),
		End:    lab.ImpairLinks(fault.ToHost, fault.Impairment{}),
	}
	pause := lab.Fault{
		Healthy: time.Second,
		Begin:   lab.FreezeServer,
		During:  lab.Wait(3 * time.Second),
		End:     lab.ThawServer,
		After:   5 * time.Second, // nats.go waits 2 s before it reconnects to the same server
	}
	var stages []*lab.Stage
	for _, broker := range lab.Brokers() { // a stage for each of the two tests
		stages = append(stages,
			&lab.Stage{Broker: broker, Clients: lab.ForAlarms(), Interval: linkInterval, Size: linkSize, Fault: fullLink},
			&lab.Stage{Broker: broker, Clients: lab.ForAlarms(), Interval: 5 * time.Millisecond, Fault: pause})
	}
	if err := lab.PlayTogether(ctx, fault.PacketsDropped, stages); err != nil {
		return nil, err
	}
	var all []AlarmResult
	for k, broker := range lab.Brokers() {
		for n, c := range stages[2*k].Members {
			_, link := c.Trace.Measure()
			paused, _ := stages[2*k+1].Members[n].Trace.Measure()
			all = append(all, AlarmResult{broker, c.Name, float64(link.FalseAlarms) / a.window().Minutes(), paused.Missed})
		}
	}
	return all, nil
}

// WriteAlarms writes a table for each broker.
func WriteAlarms(w io.Writer, results []AlarmResult) {
	writeTables(w, []string{"false alarms a minute", "missed in the pause"}, results, func(r AlarmResult) (string, table.Row) {
		return r.Broker, table.Row{clientNames[r.Contender], fmt.Sprintf("%.3g", r.FalseAlarmsPerMin), r.MissedInPause}
	})
}
