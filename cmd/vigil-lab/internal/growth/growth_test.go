//go:build slow

package growth

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"vigil/internal/lab"
	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		if command := lab.Commands()[os.Args[1]]; command != nil {
			if err := command(os.Args[2:]); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
			return
		}
	}
	os.Exit(m.Run())
}

// Each operation works with both brokers. The sizes are small, so the costs mean nothing.
func TestOperations(t *testing.T) {
	t.Parallel()
	for _, op := range Operations() {
		if !testenv.All() && op.Name != "watch-key" && op.Name != "start" && op.Name != "group-join" {
			continue
		}
		for _, broker := range lab.Brokers() {
			if broker == lab.NATSServer && op.Name != "watch-key" && !testenv.Long() {
				continue // it syncs each message
			}
			t.Run(op.Name+"/"+broker, func(t *testing.T) {
				t.Parallel()
				if cost, err := (Growth{StoreDir: t.TempDir()}).measure(t.Context(), op, broker, min(op.Size, 200)); err != nil || cost <= 0 {
					t.Errorf("%v, %v", cost, err)
				}
			})
		}
	}
}

func TestVerdict(t *testing.T) {
	for _, tc := range []struct {
		vigil, nats [2]float64
		want        string // a part of the error, "" if there is no error
	}{
		{[2]float64{100, 150}, [2]float64{100, 160}, ""},
		{[2]float64{5, 35}, [2]float64{5, 18}, ""},
		{[2]float64{50, 500}, [2]float64{600, 700}, "op grows by ×10.0, with nats-server by ×1.2"},
		{[2]float64{50, 500}, [2]float64{60, 700}, ""},
		{[2]float64{100, 200}, [2]float64{50, 110}, "op costs 200 ms, with nats-server 110 ms"},
	} {
		err := Verdict([]Cost{{"op", lab.Vigil, 10, tc.vigil[0], tc.vigil[1]}, {"op", lab.NATSServer, 10, tc.nats[0], tc.nats[1]}})
		if tc.want == "" && err != nil || tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%v, %v: %v, want %q", tc.vigil, tc.nats, err, tc.want)
		}
	}
}

// Each kind of long work succeeds. The stream is short, so the waits mean nothing.
func TestDelays(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	brokers := testenv.Pick(nil, []string{lab.Vigil}, lab.Brokers())
	delays, err := Delays{Brokers: brokers, Size: 600, StoreDir: t.TempDir()}.Run(t.Context())
	if err != nil || len(delays) != 44*len(brokers) || slices.ContainsFunc(delays, func(d Delay) bool { return d.Acks == 0 || d.LongestMS <= 0 || d.Error != "" }) {
		t.Errorf("%v, %v", delays, err)
	}
}

func TestDelayVerdict(t *testing.T) {
	delays := []Delay{{"purge", lab.Vigil, 1, 20, ""}, {"list", lab.Vigil, 1, 31, ""}, {"purge", lab.NATSServer, 1, 50, ""}, {"list", lab.NATSServer, 1, 2, "timeout"}}
	if err := DelayVerdict(delays); err == nil || !strings.Contains(err.Error(), "waited for 31 ms during list;") {
		t.Error(err)
	}
	var text strings.Builder
	if WriteDelays(&text, delays); !regexp.MustCompile(`vigil.*nats-server.*\n.*\n purge.*20.0.*50.0.*\n list.*31.0.*failed\s+nats-server, list: timeout`).MatchString(text.String()) {
		t.Error(text.String())
	}
}
