package growth

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/lab"
)

// Delay is how long a publisher waits for acknowledgements while the broker does long work in another stream.
type Delay struct {
	Work      string  `json:"work"`
	Broker    string  `json:"broker"`
	Acks      int     `json:"acks"`
	LongestMS float64 `json:"longest_ms"`
	// Error is set if nats-server could not do the work. At Vigil's broker, such an error ends the run.
	Error string `json:"error,omitempty"`
}

// maxDelayMS is the longest wait that Vigil's broker may cause.
const maxDelayMS = 20

// Delays measures each kind of long work.
type Delays struct {
	// Brokers are the names of the brokers to measure. nil means all.
	Brokers []string
	// Size is the number of messages in the long stream. 0 means a million.
	Size int
	// StoreDir is as in [Growth].
	StoreDir string
}

// Check returns an error if a broker does not exist.
func (d Delays) Check() error {
	for _, name := range d.Brokers {
		if !slices.Contains(lab.Brokers(), name) {
			return fmt.Errorf("broker %q: want %s", name, strings.Join(lab.Brokers(), " or "))
		}
	}
	return nil
}

// Run returns the delays of one broker after the other.
func (d Delays) Run(ctx context.Context) (delays []Delay, err error) {
	if d.Brokers == nil {
		d.Brokers = lab.Brokers()
	}
	if d.Size == 0 {
		d.Size = 1_000_000
	}
	for _, broker := range d.Brokers {
		for _, stream := range longStreams(d.Size) {
			err := inSession(ctx, d.StoreDir, Operation{store: stream.store, run: nothing}, broker, d.Size, func(s *session) error {
				for _, w := range stream.work {
					acks, longest, err := s.publishDuring(w.do, time.Duration(d.Size)*time.Microsecond)
					delay := Delay{Work: w.name, Broker: broker, Acks: acks, LongestMS: float64(longest.Microseconds()) / 1000}
					if err != nil && (broker == lab.Vigil || ctx.Err() != nil) {
						return fmt.Errorf("%s: %w", w.name, err)
					} else if err != nil {
						delay.Error = err.Error()
					}
					delays = append(delays, delay)
				}
				return nil
			})
			if err != nil {
				return delays, fmt.Errorf("delays: %s: %w", broker, err)
			}
		}
	}
	return delays, nil
}

func nothing(*session, int) error { return nil }

// publishDuring stores one message after the other in a second stream, while work runs, and for the time
// aftermath: a broker may remove files after its answer. It returns the number of messages, and the longest wait for an
// acknowledgement.
func (s *session) publishDuring(work func(*session) error, aftermath time.Duration) (acks int, longest time.Duration, err error) {
	if _, err := s.js.CreateStream(s.ctx, jetstream.StreamConfig{Name: "OTHER", Subjects: []string{"other"}}); err != nil {
		return 0, 0, err
	}
	nc, err := nats.Connect(s.process.URL(), nats.Timeout(startTimeout))
	if err != nil {
		return 0, 0, err
	}
	defer nc.Close()
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(startTimeout))
	if err != nil {
		return 0, 0, err
	}
	ended := make(chan error, 1)
	go func() { // ends with the work, or when the session's connection is closed
		err := work(s)
		time.Sleep(aftermath)
		ended <- err
	}()
	for ; acks == 0 || len(ended) == 0; acks++ {
		sent := time.Now()
		if _, err := js.Publish(s.ctx, "other", nil); err != nil {
			return acks, longest, err
		}
		longest = max(longest, time.Since(sent))
	}
	return acks, longest, <-ended
}

// WriteDelays writes the delays as a table, with a line for each kind of work.
func WriteDelays(w io.Writer, delays []Delay) {
	var rows []table.Row
	header := []any{"longest wait during"}
	for _, d := range delays {
		if column := d.Broker + ", ms"; header[len(header)-1] != column {
			header = append(header, column)
		}
		i := slices.IndexFunc(rows, func(r table.Row) bool { return r[0] == d.Work })
		if i < 0 {
			i, rows = len(rows), append(rows, table.Row{d.Work})
		}
		cell := fmt.Sprintf("%.1f", d.LongestMS)
		if d.Error != "" {
			cell = "failed"
		}
		rows[i] = append(rows[i], cell)
	}
	t := report.NewNumberTable(header...)
	t.AppendRows(rows)
	report.WriteNumberTable(w, t)
	for _, d := range delays {
		if d.Error != "" {
			fmt.Fprintf(w, "%s, %s: %s\n", d.Broker, d.Work, d.Error)
		}
	}
}

// DelayVerdict returns an error if a publisher has waited for more than maxDelayMS at Vigil's broker.
func DelayVerdict(delays []Delay) error {
	var faults []string
	for _, d := range delays {
		if d.Broker == lab.Vigil && d.LongestMS > maxDelayMS {
			faults = append(faults, fmt.Sprintf("%.0f ms during %s", d.LongestMS, d.Work))
		}
	}
	if faults != nil {
		return fmt.Errorf("lab: delays: vigil: a publisher waited for %s; want at most %d ms", strings.Join(faults, ", "), maxDelayMS)
	}
	return nil
}
