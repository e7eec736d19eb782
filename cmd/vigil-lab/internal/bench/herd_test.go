//go:build slow

package bench

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/herd"
	"vigil/cmd/vigil-lab/internal/bench/worker"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// The clients of both libraries reconnect to a broker that was killed and started again.
func TestHerd(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	const n = 30
	scenarios, err := Choose([]string{HerdScenario}, false)
	if err != nil {
		t.Fatal(err)
	}
	b := Bench{Scenarios: scenarios, Connections: n, Contenders: []Contender{contender(lab.Vigil), contender(lab.NATSServer)}}
	home := fmt.Sprintf("127.0.0.1:%d", testenv.Port(t))
	libraries := []string{herd.Vigil}
	if testenv.All() {
		libraries = append(libraries, herd.NATSGo) // it waits 2 s before it reconnects
	}
	for _, library := range libraries {
		b.Contenders = append(b.Contenders, Contender{
			Name: library, Kind: Herding, Roles: []string{RolePlain},
			Broker: func(o Options) fault.Command {
				return fault.Command{Args: []string{lab.ServeCommand, lab.Vigil, cmp.Or(o.Address, home)}}
			},
			Command: func(o Options) fault.Command {
				return fault.Command{Args: []string{herd.Command, library, strconv.Itoa(o.Clients), o.Broker}}
			},
		})
	}
	results, err := b.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if len(results) != len(libraries) {
		t.Fatalf("%d results, want one for each library", len(results))
	}
	for _, r := range results {
		h := r.Herd
		if r.Err != nil || h == nil || h.Clients != n || h.Back != n || h.Orderly <= 0 || h.Half == nil || h.All == nil || *h.All < *h.Half {
			t.Errorf("%s: %+v, error %v", r.Broker, h, r.Err)
		}
	}
	var notes strings.Builder
	WriteNotes(&notes, b, results, nil)
	if want := "herd, " + libraries[len(libraries)-1] + ": 30 clients connect in "; !strings.Contains(notes.String(), want) {
		t.Errorf("%q is not in the notes:\n%s", want, &notes)
	}
}

// Times count from when the new broker listens. Events that did not happen have no entry.
func TestHerdSentence(t *testing.T) {
	first := worker.Report{Connected: 10_000, All: 4e6}
	for _, tc := range []struct {
		last worker.Report
		want string
	}{
		{worker.Report{Connected: 10_000, Half: 3.5e6, Most: 5.5e6, All: 9.5e6},
			"10000 clients connect in 4.00 s, 100 at a time; half back after 2.00 s, 0.500 ×; 99 % back after 4.00 s, 1.00 ×; all back after 8.00 s, 2.00 ×"},
		{worker.Report{Connected: 8123, Half: 41.5e6},
			"10000 clients connect in 4.00 s, 100 at a time; of them 8123 were back after 120 s; half back after 40.0 s, 10.0 ×"},
		{worker.Report{},
			"10000 clients connect in 4.00 s, 100 at a time; of them 0 were back after 120 s"},
	} {
		if got := newHerd(10_000, first, tc.last, 1500*time.Millisecond).String(); got != tc.want {
			t.Errorf("%+v:\n got %s\nwant %s", tc.last, got, tc.want)
		}
	}
	if got := (Herd{Skipped: "no control groups"}).String(); got != "not measured: no control groups" {
		t.Error(got)
	}
}
