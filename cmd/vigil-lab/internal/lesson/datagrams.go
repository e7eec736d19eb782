package lesson

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"vigil/heartbeat"
	"vigil/heartbeat/udp"
	"vigil/internal/lab/fault"
)

// Datagrams answers the lesson's first question: does a heartbeat also work over UDP? It compares two ways
// to detect a dead peer: a plain UDP socket, which may get an error, and the heartbeat of udp.Prober.
// There are three peers: the first is alive, the process of the second has ended, and the host of the
// third has vanished. Zero fields have defaults.
type Datagrams struct {
	// Method decides when a silent peer is dead; nil means heartbeat.Default, within 2 s.
	Method heartbeat.Method
}

func (d Datagrams) withDefaults() Datagrams {
	if d.Method == nil {
		d.Method = heartbeat.Default()
	}
	return d
}

// Length returns how long Run takes.
func (d Datagrams) Length() time.Duration { return d.withDefaults().Method.Bound() + datagramMargin }

// datagramMargin is how long Run continues after the time in which the heartbeat must detect a dead peer.
const datagramMargin = 2 * time.Second

// DatagramCase is the result for one peer.
type DatagramCase struct {
	Case string `json:"case"`
	// Socket is the error of a plain socket that sends a datagram after the fault and waits for an
	// answer. It is empty if the socket got no error. SocketMS is the time until the error.
	Socket   string   `json:"socket"`
	SocketMS *float64 `json:"socket_ms"`
	// DetectedMS is the time from the fault until the heartbeat detected it; null if it detected no
	// dead peer.
	DetectedMS *float64 `json:"detected_ms"`
	// BoundMS is the maximum detection time of the heartbeat.
	BoundMS float64 `json:"bound_ms"`

	dead bool // the heartbeat should detect that the peer is dead
}

// Run runs the cases concurrently. This process must have been started by fault.RunIsolated.
func (d Datagrams) Run(ctx context.Context) ([]DatagramCase, error) {
	d = d.withDefaults()
	cases := []struct {
		DatagramCase
		inject func(*companion) error
	}{
		{DatagramCase{Case: "the peer is well"}, func(*companion) error { return nil }},
		{DatagramCase{Case: "its process has ended", dead: true}, func(c *companion) error { c.host.Kill(); return nil }},
		{DatagramCase{Case: "its host has vanished", dead: true}, func(c *companion) error { return c.host.Drop(fault.Both) }},
	}
	results := make([]DatagramCase, len(cases))
	err := withCompanions(ctx, len(cases), func(c *companion) error {
		results[c.index] = cases[c.index].DatagramCase
		results[c.index].BoundMS = ms(d.Method.Bound())
		return d.watch(ctx, c, &results[c.index], cases[c.index].inject)
	})
	if err != nil {
		return nil, fmt.Errorf("lesson: datagrams: %w", err)
	}
	return results, nil
}

// watch runs one case: it causes the fault with inject, and waits for the results of the plain socket and
// of the heartbeat.
func (d Datagrams) watch(ctx context.Context, c *companion, result *DatagramCase, inject func(*companion) error) error {
	// probed is the socket of the heartbeat, and plain the socket without one.
	probed, err := net.Dial("udp", c.address)
	if err != nil {
		return err
	}
	defer probed.Close()
	plain, err := net.Dial("udp", c.address)
	if err != nil {
		return err
	}
	defer plain.Close()
	ctx, cancel := context.WithTimeout(ctx, d.Length()+healthyTime)
	defer cancel()
	watched := make(chan error, 1)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	// This goroutine ends when ctx is done. watch waits for it.
	watching.Go(func() { watched <- udp.Prober{Method: d.Method}.Watch(ctx, probed) })
	if err := fault.Wait(ctx, healthyTime); err != nil {
		return err
	}
	if err := inject(c); err != nil {
		return err
	}
	faultAt := time.Now()
	if _, err := plain.Write([]byte("anybody there?")); err != nil {
		return err
	}
	if err := plain.SetReadDeadline(faultAt.Add(d.Method.Bound())); err != nil {
		return err
	}
	if _, err := plain.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		result.Socket, result.SocketMS = errorText(err), new(ms(time.Since(faultAt)))
	}
	err = <-watched
	if _, dead := errors.AsType[*udp.DeadError](err); dead {
		result.DetectedMS = new(ms(time.Since(faultAt)))
	} else if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return nil
}

// healthyTime is how long the heartbeat runs before the fault.
const healthyTime = 300 * time.Millisecond

// DatagramVerdict returns an error if the heartbeat did not detect a dead peer, or raised a false
// alarm.
func DatagramVerdict(found []DatagramCase) error {
	for _, c := range found {
		if c.dead != (c.DetectedMS != nil) {
			return fmt.Errorf("lesson: datagrams: %s: detected as dead: %v, want %v", c.Case, c.DetectedMS != nil, c.dead)
		}
	}
	return nil
}
