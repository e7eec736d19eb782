package bench

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"os"
	"strconv"
	"time"

	"vigil/internal/lab/fault"
)

// meter reads the CPU time and memory of a process.
type meter struct{ pid int }

// cpu returns the CPU time of the process, user and system, of all threads since its start. ok is false on systems
// where it is not known.
func (m meter) cpu() (t time.Duration, ok bool) { return fault.CPUTime(m.pid) }

// resident returns the resident memory of the process, and peak its maximum so far, both in KiB. On systems without
// /proc, both return the value unknown.
func (m meter) resident() float64 { return m.status("VmRSS") }
func (m meter) peak() float64     { return m.status("VmHWM") }

// Constants of settled. A broker needs some memory only while clients connect, and frees it some time later.
const (
	settleStep     = 250 * time.Millisecond
	settleSteps    = 4    // steps without a change, one after another
	maxSettleSteps = 24   // steps in total
	settleShare    = 0.01 // smaller changes, as a share of the memory, are ignored
)

// settled waits until the resident memory no longer changes, or for maxSettleSteps, and returns it.
func (m meter) settled(ctx context.Context) (float64, error) {
	last, calm := m.resident(), 0
	for range maxSettleSteps {
		if err := fault.Wait(ctx, settleStep); err != nil {
			return unknown, err
		}
		now := m.resident()
		calm++
		if math.Abs(now-last) > settleShare*last {
			calm = 0
		}
		last = now
		if calm == settleSteps {
			break
		}
	}
	return last, nil
}

// status returns a value from /proc/PID/status, in KiB.
func (m meter) status(name string) float64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.pid))
	if err != nil {
		return unknown
	}
	return statusField(text, name)
}

// statusField returns a value from the text of /proc/PID/status.
func statusField(text []byte, name string) float64 {
	for line := range bytes.Lines(text) {
		fields := bytes.Fields(line)
		if len(fields) == 3 && string(fields[0]) == name+":" {
			if kib, err := strconv.ParseFloat(string(fields[1]), 64); err == nil {
				return kib
			}
		}
	}
	return unknown
}
