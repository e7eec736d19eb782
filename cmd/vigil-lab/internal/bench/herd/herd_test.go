//go:build slow

package herd

import (
	"os"
	"testing"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/worker"
	"vigil/internal/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }

// A client counts once, from the first time that it is back. Half is the time at which half of all clients were back.
func TestReport(t *testing.T) {
	h := &herd{start: time.Now().Add(-time.Hour), connectedAfter: make([]time.Duration, 200)}
	for i := range 199 {
		h.setConnected(i)
		h.connectedAfter[i] = time.Duration(i+1) * time.Microsecond
		h.setConnected(i)
	}
	if got, want := h.report(), (worker.Report{Connected: 199, Half: 100, Most: 198}); got != want {
		t.Errorf("all but one: %+v, want %+v", got, want)
	}
	h.setConnected(199)
	if got := h.report(); got.Connected != 200 || got.All < 3600e6 {
		t.Errorf("all: %+v", got)
	}
	h.reset()
	if got := h.report(); got != (worker.Report{}) {
		t.Errorf("behind a reset: %+v", got)
	}
}
