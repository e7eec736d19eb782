//go:build slow

package experiments

import (
	"strings"
	"testing"
	"time"

	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// Without a wake file, the subscribers wait about 10 s for their keep-alive probes.
func TestReboot(t *testing.T) {
	testenv.NeedLong(t)
	testenv.NeedHosts(t, fault.IsolationError())
	results, err := Reboot{Off: time.Second, Subscribers: 2}.Run(t.Context())
	testenv.Must(t, err)
	for _, r := range results {
		if isQuick := r.Longest < 5; isQuick != r.WakeFile {
			t.Errorf("%+v", r)
		}
	}
}

func TestWriteReboot(t *testing.T) {
	var out strings.Builder
	WriteReboot(&out, []*RebootResult{{"nats-server", false, 9.44, 16.5}, {"vigil", true, 2, 2.1}})
	want := "nats-server │ 9.4 s │ 16.5 s vigil broker --wake_file │ 2.0 s │ 2.1 s"
	if !strings.HasSuffix(strings.Join(strings.Fields(out.String()), " "), want) {
		t.Errorf("%q is not in\n%s", want, &out)
	}
}
