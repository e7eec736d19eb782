//go:build slow

package slowlinks

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	streams "vigil/broker/jetstream"
	"vigil/internal/failover"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// writeDeadline is long, because nats-server counts the time for all queued data, not the time without progress.
const writeDeadline = time.Hour

// cluster starts two servers with a fast route, and returns their URLs by way of two links.
func (s *scene) cluster() (firstURL, secondURL string) {
	o := server.Options{WriteDeadline: writeDeadline}
	servers := natsserver.StartCluster(s.t, o, o)
	s.far = s.connectDirectly(servers[0])
	return s.linkTo(servers[0]), s.linkTo(servers[1])
}

// uncompressed keeps nats-server from compressing a leaf connection: the messages would take no time.
var uncompressed = server.CompressionOpts{Mode: server.CompressionOff}

// hub starts a hub with the domain "hub", and returns the URL for leaf nodes by way of a link.
func (s *scene) hub() *url.URL {
	port := testenv.Port(s.t)
	address := s.addLink(func() (net.Conn, error) { return net.Dial("tcp", fmt.Sprint("127.0.0.1:", port)) })
	s.startServer(server.Options{JetStream: true, JetStreamDomain: "hub", LeafNode: server.LeafNodeOpts{
		Host: "127.0.0.1", Port: port, NoAdvertise: true, Compression: uncompressed, AuthTimeout: testenv.Patience.Seconds(),
		Advertise: address, // with another port in its INFO, the link would look like a proxy, and the pause like a dead hub
	}})
	return &url.URL{Scheme: "nats-leaf", Host: address}
}

// leafNode starts a leaf node of a hub, and returns a client of it.
type leafNode func(s *scene, hub *url.URL) *nats.Conn

func natsLeaf(s *scene, hub *url.URL) *nats.Conn {
	remote := &server.RemoteLeafOpts{URLs: []*url.URL{hub}, Compression: uncompressed, FirstInfoTimeout: time.Minute}
	return s.connectDirectly(s.startServer(server.Options{
		JetStream: true, JetStreamDomain: "edge", LeafNode: server.LeafNodeOpts{Remotes: []*server.RemoteLeafOpts{remote}},
	}))
}

func vigilLeaf(s *scene, hub *url.URL) *nats.Conn {
	remote := broker.LeafRemote{URLs: []string{hub.String()}}
	if s.shape.pause > 0 {
		// The link is a proxy, and on a busy machine its round trips can show that. Only an explicit wait applies then.
		remote.PausedWait = failover.DefaultPausedWait
	}
	return s.startLeaf(remote)
}

func (s *scene) startLeaf(remote broker.LeafRemote) *nats.Conn {
	return s.connectDirectly(s.startBroker(broker.Config{
		Port:         broker.RandomPort,
		LeafRemotes:  []broker.LeafRemote{remote},
		Participants: []broker.Participant{streams.New(streams.Config{Domain: "edge"})},
	}))
}

func (s *scene) startBroker(cfg broker.Config) *broker.Broker {
	cfg.Logger = slog.New(slog.NewTextHandler(s.t.Output(), nil))
	b, err := broker.Start(cfg)
	s.must(err)
	s.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = b.Shutdown(ctx) // after a failure, the link may still be full
	})
	return b
}

func natsAsServer(s *scene) string { return s.coreServer() }

func vigilAsServer(s *scene) string {
	listener, err := s.network.Listen("broker:4222")
	s.must(err)
	b := s.startBroker(broker.Config{Listener: listener})
	s.far = s.connectNATS("nats://broker:4222", plain) // the broker delays publishers, so this one needs a buffer
	return s.linkTo(b)
}

// serveBacklog makes a server send 6 MB to nats.go. On the narrow link, that takes longer than the broker waits for a
// PONG. start returns the server's URL.
func serveBacklog(start func(*scene) string) func(*scene) {
	return func(s *scene) {
		s.count = 6_000_000 / s.size
		s.receiveAt(s.connectNATS(start(s), plain))
		s.publishFrom(s.far)
	}
}

func receiveAtLeaf(start leafNode) func(*scene) {
	return func(s *scene) {
		s.receiveAt(start(s, s.hub()))
		s.awaitInterest(s.far)
		s.publishFrom(s.far)
	}
}

func sendFromLeaf(start leafNode) func(*scene) {
	return func(s *scene) {
		near := start(s, s.hub())
		s.receiveAt(s.far)
		s.awaitInterest(near)
		s.publishFrom(near)
	}
}

func mirror(start leafNode) func(*scene) {
	return copyFromHub(start, jetstream.StreamConfig{Mirror: &jetstream.StreamSource{Name: stream, Domain: "hub"}})
}

func source(start leafNode) func(*scene) {
	return copyFromHub(start, jetstream.StreamConfig{Sources: []*jetstream.StreamSource{{Name: stream, Domain: "hub"}}})
}

// awaitDomain waits until nc reaches the JetStream of another server. nats-server waits for many seconds if the first
// request of a mirror finds no responders.
func (s *scene) awaitDomain(nc *nats.Conn, domain string) {
	testenv.Eventually(s.t, "the JetStream of "+domain, func() bool {
		_, err := nc.RequestWithContext(s.ctx, "$JS."+domain+".API.INFO", nil)
		return err == nil
	})
}

// copyFromHub creates a stream at the leaf node that copies the hub's stream.
func copyFromHub(start leafNode, cfg jetstream.StreamConfig) func(*scene) {
	return func(s *scene) {
		near := start(s, s.hub())
		s.createStream(s.far, jetstream.StreamConfig{Subjects: []string{subject}})
		s.awaitDomain(near, "hub")
		s.createStream(near, cfg)
		s.readStreamAt(near)
		s.publishFrom(s.far)
	}
}
