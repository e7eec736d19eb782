//go:build slow

package experiments

import (
	"strings"
	"testing"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

func TestRestart(t *testing.T) {
	testenv.NeedLong(t)
	testenv.NeedHosts(t, fault.IsolationError())
	results, err := Restart{}.Run(t.Context())
	testenv.Must(t, err)
	for k, c := range lab.ForRestart() {
		if r := results[k]; r.Contender != c.Name || !r.Resumed || c.Redundant && r.Missed > 0 {
			t.Errorf("%s: %+v", c.Name, r)
		}
	}
}

func TestWriteRestart(t *testing.T) {
	var out strings.Builder
	WriteRestart(&out, []RestartResult{{lab.ProxiedNATSName, 3, true}, {"nats.go", 900, false}})
	want := "nats.go behind the proxy │ yes │ 3 nats.go as installed │ no │ 900"
	if !strings.HasSuffix(strings.Join(strings.Fields(out.String()), " "), want) {
		t.Errorf("%q is not in\n%s", want, &out)
	}
}
