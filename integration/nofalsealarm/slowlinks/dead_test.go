//go:build slow

package slowlinks

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	streams "vigil/broker/jetstream"
	"vigil/internal/testenv"
)

// newNarrowScene returns a scene with sockets and a narrow link, for a test of its own.
func newNarrowScene(t *testing.T, load load) *scene {
	t.Parallel()
	return newScene(t, true, shapes[0], load)
}

// vigilHub is like hub, but starts Vigil's broker.
func (s *scene) vigilHub() *url.URL {
	port := testenv.Port(s.t)
	address := fmt.Sprint("127.0.0.1:", port)
	s.far = s.connectDirectly(s.startBroker(broker.Config{
		Port:         broker.RandomPort,
		LeafPort:     &broker.LeafPort{Port: port},
		Participants: []broker.Participant{streams.New(streams.Config{Domain: "hub"})},
	}))
	return &url.URL{Scheme: "nats-leaf", Host: s.addLink(func() (net.Conn, error) { return net.Dial("tcp", address) })}
}

// fillLink keeps 2 s of other data queued for the leaf node until the test ends.
func (s *scene) fillLink(near *nats.Conn) {
	publish := func() { _ = s.far.Publish("other", make([]byte, s.shape.rate/2)) } // fails at the end of the test
	_, err := near.Subscribe("other", func(*nats.Msg) { publish() })
	s.must(err)
	s.receiveAt(near)
	s.awaitInterest(s.far)
	for range 4 {
		publish()
	}
}

func (s *scene) awaitMirrorError(near *nats.Conn, want string) {
	testenv.Eventually(s.t, "the mirror's error", func() bool {
		info, err := near.RequestWithContext(s.ctx, "$JS.API.STREAM.INFO."+stream, nil)
		s.must(err)
		return strings.Contains(string(info.Data), want)
	})
}

// Only the hub's PONG shows that no answer is on its way.
func TestStoppedOriginOnAFullLink(t *testing.T) {
	s := newNarrowScene(t, load{count: 10, size: 1 << 20})
	near := vigilLeaf(s, s.hub())
	_, err := s.far.Subscribe("$JS.stopped.API.>", func(*nats.Msg) {})
	s.must(err)
	s.fillLink(near)
	s.createStream(near, jetstream.StreamConfig{Mirror: &jetstream.StreamSource{Name: stream, Domain: "stopped"}})
	s.awaitMirrorError(near, "no answer from")
}

// Only the answer of the origin's API shows that no heartbeat is on its way.
func TestDeletedOriginOnAFullLink(t *testing.T) {
	s := newNarrowScene(t, load{count: 10, size: 1 << 20})
	near := vigilLeaf(s, s.vigilHub())
	s.createStream(s.far, jetstream.StreamConfig{Subjects: []string{subject}})
	s.awaitDomain(near, "hub")
	s.createStream(near, jetstream.StreamConfig{Mirror: &jetstream.StreamSource{Name: stream, Domain: "hub"}})
	s.must(s.far.Publish(subject, nil))
	testenv.Eventually(t, "the first copy", func() bool {
		mirror, err := s.jetStream(near).Stream(s.ctx, stream)
		s.must(err)
		return mirror.CachedInfo().State.Msgs > 0
	})
	s.fillLink(near)
	s.must(s.jetStream(s.far).DeleteStream(s.ctx, stream))
	s.awaitMirrorError(near, `"error"`)
}

// The link stops within a message. The hub does not notice that.
func TestMoveEndsOnADeadLink(t *testing.T) {
	s := newNarrowScene(t, loads[0])
	s.shape = shape{pause: time.Hour}
	err := s.move(moveTimeout, s.storeAtLeaf(func(s *scene, hub *url.URL) *nats.Conn {
		return s.startLeaf(broker.LeafRemote{URLs: []string{hub.String()}, PausedWait: -1}) // the link's kernel acknowledges data
	}))
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "the mirror has stayed") {
		t.Errorf("got %v, want a timeout of the mirror", err)
	}
}
