//go:build slow

package conformance

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testsupport/testenv"
)

// startNarrowLink forwards one connection to an address, at about 40 kB/s in each direction. It returns its own address.
// It needs real time, because a leaf node works only with TCP: it asks the kernel about a slow link.
func startNarrowLink(t *testing.T, to string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() { listener.Close(); running.Wait() })
	forward := func(from, to net.Conn) {
		defer to.Close()
		buf := make([]byte, 2000)
		for {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			time.Sleep(time.Duration(n) * time.Second / 40_000) // the rate of the link
			_, _ = to.Write(buf[:n])                            // after an error, the other direction closes from
		}
	}
	running.Go(func() { // the goroutines end with the brokers' connections
		near, err := listener.Accept()
		if err != nil {
			return
		}
		far, err := net.Dial("tcp", to)
		if err != nil {
			near.Close()
			return
		}
		running.Go(func() { forward(near, far) })
		forward(far, near)
	})
	return listener.Addr().String()
}

// A hub and its leaf node mirror each other. Each message takes 6 s, which is longer than the wait for a silent origin.
func TestMirrorsOverANarrowLink(t *testing.T) {
	t.Parallel()
	cfg := hubConfig(t, "", "")
	cfg.Participants = []broker.Participant{jetstream.New(jetstream.Config{Domain: "hub"})}
	hub, hubLog := startLeaf(t, cfg)
	cfg = leafConfig(t, fmt.Sprintf("leafnodes { remotes [ { url: \"nats-leaf://%s\" } ] }", startNarrowLink(t, hub.LeafAddr().String())))
	cfg.Participants = []broker.Participant{jetstream.New(jetstream.Config{Domain: "edge"})}
	leaf, leafLog := startLeaf(t, cfg)
	p := newLeafPair(t, leaf.URL(), hub.URL())

	sides := map[string]nats.JetStreamContext{"edge": streamsOf(t, p.hub, ""), "hub": streamsOf(t, p.leaf, "")} // by the other's domain
	for other, js := range sides {
		_, err := js.AddStream(&nats.StreamConfig{Name: "O", Subjects: []string{"for." + other}, Storage: nats.MemoryStorage})
		testenv.Must(t, err)
		_, err = js.Publish("for."+other, make([]byte, 240_000))
		testenv.Must(t, err)
	}
	for other, js := range sides {
		_, err := js.AddStream(&nats.StreamConfig{Name: "M", Storage: nats.MemoryStorage, Mirror: &nats.StreamSource{Name: "O", Domain: other}})
		testenv.Must(t, err)
	}
	for other, js := range sides {
		if !testenv.Poll(func() bool { _, err := js.GetMsg("M", 1); return err == nil }) {
			t.Errorf("the mirror of the domain %s stays empty", other)
		}
	}
	if log := hubLog.String() + leafLog.String(); strings.Contains(log, "cannot copy") {
		t.Errorf("a mirror has reported a problem:\n%s", log)
	}
}
