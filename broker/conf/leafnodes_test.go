package conf

import (
	"fmt"
	"testing"
	"time"

	"vigil/internal/testenv"
)

func TestPausedWait(t *testing.T) {
	for key, want := range map[string]time.Duration{"": 0, "paused_wait: -1": -1, "paused_wait: 0": -1, `paused_wait: "3s"`: 3 * time.Second} {
		f, err := Read(write(t, "nats.conf", fmt.Sprintf("leafnodes { port: 7422\n%s\nremotes [{url: 'leaf://h'\n%[1]s}] }", key)))
		testenv.Must(t, err)
		if port, remote := f.Broker.LeafPort.PausedWait, f.Broker.LeafRemotes[0].PausedWait; port != want || remote != want {
			t.Errorf("%q: the port has %v and the remote %v, want %v", key, port, remote, want)
		}
	}
}
