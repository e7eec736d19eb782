package jetstream_test

import (
	"runtime"
	"testing"

	"vigil/broker/jetstream"
)

func TestRaiseMaxProcs(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, c := range []struct {
		env          string
		before, want int
	}{{"", 1, 3}, {"", 2, 3}, {"", 4, 4}, {"2", 2, 2}} {
		if runtime.NumCPU() > 2 {
			c.want = c.before
		}
		t.Setenv("GOMAXPROCS", c.env)
		runtime.GOMAXPROCS(c.before)
		jetstream.RaiseMaxProcs()
		if runtime.GOMAXPROCS(0) != c.want {
			t.Errorf("%+v: got %d", c, runtime.GOMAXPROCS(0))
		}
	}
}
