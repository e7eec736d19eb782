//go:build slow

// Package deaf_test tests that the broker keeps the consumers that nats-server keeps. It uses nats.go, because Vigil's own
// readers create their consumer again, and so hide such a fault.
package deaf_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

func TestMain(m *testing.M) {
	testenv.Play(map[string]func([]string) error{"program": runProgram})
	rig.Main(m)
}

// A cell is one reader with its own stream.
type cell struct {
	reader  string
	isQuiet bool          // otherwise the stream gets a message during the fault
	phase   time.Duration // how much later than the first ones the reader starts
}

func (c cell) stream() string {
	if c.isQuiet {
		return fmt.Sprintf("%s-quiet-%v", c.reader, c.phase)
	}
	return fmt.Sprintf("%s-busy-%v", c.reader, c.phase)
}

func allCells() (cells []cell) {
	for name := range readers {
		for phase := time.Duration(0); phase < 5*time.Second; phase += time.Second {
			cells = append(cells, cell{name, true, phase}, cell{name, false, phase})
		}
	}
	return cells
}

// A programFault hits the program, and neither the server nor the publisher.
type programFault struct {
	length     time.Duration
	begin, end func(*trial) error
}

var faults = map[string]programFault{
	"reset":   {2 * time.Second, (*trial).reset, func(*trial) error { return nil }}, // nats.go reconnects after 2 s
	"outage":  {8 * time.Second, func(x *trial) error { return x.host.Drop(fault.Both) }, func(x *trial) error { return x.host.Heal() }},
	"stopped": {35 * time.Second, func(x *trial) error { return x.program.Freeze() }, func(x *trial) error { return x.program.Thaw() }},
}

// isChance reports whether nats-server decides by chance. A message during the reconnect ends a pull request, and a Fetch
// may repeat it too late.
func isChance(faultName string, c cell) bool {
	return faultName == "reset" && c.reader == "Fetch" && !c.isQuiet
}

// Each reader that receives again after a fault at nats-server also does at Vigil's broker.
func TestNoReaderGoesDeaf(t *testing.T) {
	for name, f := range faults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ours, theirs := newTrial(t, lab.Vigil), newTrial(t, lab.NATSServer)
			err := fault.Each([]*trial{ours, theirs}, func(x *trial) error { return x.run(t, f) })
			if _, ok := errors.AsType[*fault.UnsupportedError](err); ok {
				t.Skipf("UNSUPPORTED: %v", err)
			}
			testenv.Must(t, err)

			cells := slices.DeleteFunc(allCells(), func(c cell) bool { return isChance(name, c) })
			demanded := theirs.findReceivers(t, cells)
			receivers := ours.findReceivers(t, demanded)
			t.Logf("%d of %d readers receive again at nats-server, and %d of these at the broker", len(demanded), len(cells), len(receivers))
			for kind := range readers {
				isCompared := slices.ContainsFunc(demanded, func(c cell) bool { return c.reader == kind })
				if !isCompared && name != "reset" { // after a reset, nats-server keeps a pull consumer only by chance
					t.Errorf("no %s receives again at nats-server, so nothing was compared", kind)
				}
			}
			for _, c := range demanded {
				if !slices.Contains(receivers, c) {
					t.Errorf("%s: the broker has deleted the consumer", c.stream())
				}
			}
		})
	}
}

// A trial is a server, and a program on another host.
type trial struct {
	url      string
	js       jetstream.JetStream
	host     *fault.Host
	program  *fault.Process
	received rig.Transcript
}

func newTrial(t *testing.T, server string) *trial {
	x := &trial{url: rig.NewHostWith(t, fault.PacketsDropped, server, rig.StoreEnv+"="+t.TempDir()).URL()}
	site := testenv.MustGet[*fault.Site](t)(fault.NewSite(fault.PacketsDropped))
	t.Cleanup(func() { testenv.Must(t, site.Close()) })
	x.host = testenv.MustGet[*fault.Host](t)(site.Host())
	nc := testenv.MustGet[*nats.Conn](t)(natsclient.Connect(x.url))
	t.Cleanup(nc.Close)
	x.js = testenv.MustGet[jetstream.JetStream](t)(jetstream.New(nc, jetstream.WithDefaultTimeout(testenv.Patience)))
	for _, c := range allCells() {
		_, err := x.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: c.stream(), Storage: jetstream.MemoryStorage})
		testenv.Must(t, err)
	}
	return x
}

// run starts the program, and makes the fault.
func (x *trial) run(t *testing.T, f programFault) (err error) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	x.program, err = fault.StartProcess(ctx, fault.Command{Args: []string{"program", x.url}, Host: x.host, Stderr: &x.received})
	if err != nil {
		return err
	}
	t.Cleanup(x.program.Kill)
	time.Sleep(500 * time.Millisecond) // the phase of the last readers
	if err := f.begin(x); err != nil {
		return err
	}
	ended := time.After(f.length)
	for _, c := range allCells() {
		if c.isQuiet {
			continue
		}
		if _, err := x.js.Publish(ctx, c.stream(), []byte("during")); err != nil {
			return err
		}
	}
	<-ended
	err = f.end(x)
	time.Sleep(3 * time.Second) // the streams stay quiet during the reconnect
	return err
}

func (x *trial) reset() error {
	_, err := x.host.Reset(nil)
	return err
}

// findReceivers publishes to each cell's stream until its reader receives, or its consumer is gone.
func (x *trial) findReceivers(t *testing.T, cells []cell) (receivers []cell) {
	open := slices.Clone(cells)
	isDecided := func(c cell) bool {
		if x.received.Count(c.stream()+" after") > 0 {
			receivers = append(receivers, c)
			return true
		}
		_, err := x.js.Publish(t.Context(), c.stream(), []byte("after"))
		testenv.Must(t, err)
		stream := testenv.MustGet[jetstream.Stream](t)(x.js.Stream(t.Context(), c.stream()))
		return stream.CachedInfo().State.Consumers == 0
	}
	for end := time.Now().Add(testenv.Patience); len(open) > 0; time.Sleep(500 * time.Millisecond) { // paces the messages
		if time.Now().After(end) {
			t.Fatalf("%s: %v have consumers, but receive nothing", x.url, open)
		}
		open = slices.DeleteFunc(open, isDecided)
	}
	return receivers
}
