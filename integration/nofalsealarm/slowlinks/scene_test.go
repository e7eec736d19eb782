//go:build slow

package slowlinks

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/memnet"
)

const (
	subject = "data"
	stream  = "DATA"
	// These payloads follow the messages: see awaitCopies.
	linkMarker = "all links?"
	endMarker  = "the end"
	// maxStall is shorter than testenv.Patience, because many scenes can fail for one mistake.
	maxStall = 40 * time.Second
)

// scene is one run of one way. The far end of its link has a nats-server, and a client with a fast connection to it.
// The near end has the client or the leaf node under test.
type scene struct {
	// Fixed after construction.
	load
	t       *testing.T
	ctx     context.Context         // ends with the test, or if no message has arrived for maxStall
	abort   context.CancelCauseFunc // ends ctx
	shape   shape
	network *memnet.Network // nil with real sockets
	stalled *time.Timer     // ends ctx

	// Used only by the test's goroutine.
	far      *nats.Conn
	origin   *nats.Conn // has published the messages; always set with real sockets
	links    []*link
	onAnswer func() // is called when a server has answered; may be nil

	probed   atomic.Bool   // an empty message has arrived
	hasEnded atomic.Bool   // endMarker has arrived
	complete chan struct{} // closed when as many messages have arrived as were sent

	// Guarded by mu.
	mu      sync.Mutex
	arrived []int // the numbers of the messages; -1 for a damaged one
}

func newScene(t *testing.T, sockets bool, shape shape, load load) *scene {
	ctx, cancel := context.WithCancelCause(t.Context())
	s := &scene{load: load, t: t, ctx: ctx, abort: cancel, shape: shape, complete: make(chan struct{})}
	s.stalled = time.AfterFunc(maxStall, func() { cancel(errors.New("no more messages arrive")) })
	t.Cleanup(func() { s.stalled.Stop() })
	if !sockets {
		s.network = memnet.New()
	}
	return s
}

// startServer starts a nats-server. If it is the first, the far client connects to it.
func (s *scene) startServer(o server.Options) *server.Server {
	o.WriteDeadline = writeDeadline
	o.Host, o.Port, o.DontListen = "127.0.0.1", server.RANDOM_PORT, s.network != nil
	if o.JetStream {
		o.StoreDir, o.JetStreamMaxMemory, o.JetStreamMaxStore = s.t.TempDir(), 64<<20, 64<<20
	}
	srv := natsserver.Start(s.t, o)
	if s.far == nil {
		s.far = s.connectDirectly(srv)
	}
	return srv
}

// connectDirectly returns a client that does not use a link.
func (s *scene) connectDirectly(srv nats.InProcessConnProvider) *nats.Conn {
	nc, err := natsclient.Connect("", nats.InProcessServer(srv))
	s.must(err)
	s.t.Cleanup(nc.Close)
	if s.onAnswer != nil {
		s.onAnswer()
	}
	return nc
}

// addLink starts a link whose far end uses dial, and returns the address of its near end.
func (s *scene) addLink(dial func() (net.Conn, error)) string {
	var listener net.Listener
	var err error
	if s.network != nil {
		listener, err = s.network.Listen("link:0")
	} else {
		listener, err = (&net.ListenConfig{Control: limitReadBuffer}).Listen(s.ctx, "tcp", "127.0.0.1:0")
	}
	s.must(err)
	ctx, cancel := context.WithCancel(context.Background()) // the clients close before their link
	l := &link{shape: s.shape, ctx: ctx, maxBytes: 5 * s.count * s.size}
	l.onFlood = func() { s.abort(errors.New("the link is filled with repeats")) }
	l.goroutines.Go(func() { l.serve(listener, dial) })
	s.t.Cleanup(func() { cancel(); l.goroutines.Wait() })
	s.links = append(s.links, l)
	return listener.Addr().String()
}

// linkTo returns the URL of a server by way of a new link.
func (s *scene) linkTo(srv nats.InProcessConnProvider) string {
	return "nats://" + s.addLink(srv.InProcessConn)
}

// coreServer starts a server without JetStream, and returns its URL by way of a link.
func (s *scene) coreServer() string { return s.linkTo(s.startServer(server.Options{})) }

// streamServer starts a server with an empty stream, and returns its URL by way of a link.
func (s *scene) streamServer() string {
	srv := s.startServer(server.Options{JetStream: true})
	s.createStream(s.far, jetstream.StreamConfig{Subjects: []string{subject}})
	return s.linkTo(srv)
}

func (s *scene) createStream(nc *nats.Conn, cfg jetstream.StreamConfig) {
	cfg.Name, cfg.Storage = stream, jetstream.MemoryStorage
	_, err := s.jetStream(nc).CreateStream(s.ctx, cfg)
	s.must(err)
}

func (s *scene) jetStream(nc *nats.Conn) jetstream.JetStream {
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(time.Hour))
	s.must(err)
	return js
}

// dialFunc returns the value for Config.Dial of Vigil's clients.
func (s *scene) dialFunc() func(ctx context.Context, network, address string) (net.Conn, error) {
	if s.network == nil {
		return nil
	}
	return s.network.DialContext
}

// Dial is the dialer of nats.go in virtual time.
func (s *scene) Dial(network, address string) (net.Conn, error) {
	s.network.SetBuffer(16 << 20) // a write must not wait: see task.sockets
	return s.network.DialContext(s.ctx, network, address)
}

// must ends the test after an error.
func (s *scene) must(err error) {
	s.t.Helper()
	if errors.Is(err, context.Canceled) {
		err = cmp.Or(context.Cause(s.ctx), err)
	}
	if err != nil {
		s.t.Fatalf("%v; %s", err, s.progress())
	}
}

func (s *scene) progress() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprintf("%d of %d messages have arrived, and the link has carried %d kB for %d kB",
		len(s.arrived), s.count, s.carried()/1000, s.count*s.size/1000)
}

func (s *scene) carried() (sum int) {
	for _, l := range s.links {
		sum += l.bytes()
	}
	return sum
}

// message returns the data of message number i.
func (s *scene) message(i int) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint32(nil, uint32(i)), s.size/4)
}

// record is called by the receiver with each message.
func (s *scene) record(data []byte) {
	switch string(data) {
	case "":
		s.probed.Store(true)
		return
	case linkMarker:
		return
	case endMarker:
		s.hasEnded.Store(true)
		return
	}
	number := int(binary.BigEndian.Uint32(data))
	if !bytes.Equal(data, s.message(number)) {
		number = -1
	}
	s.stalled.Reset(maxStall)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.arrived = append(s.arrived, number)
	if len(s.arrived) == s.count {
		close(s.complete)
	}
}

// awaitInterest publishes empty messages until one has reached the receiver at another server.
func (s *scene) awaitInterest(from *nats.Conn) {
	testenv.Eventually(s.t, "the subscription at the other server", func() bool {
		s.must(from.Publish(subject, nil))
		return s.probed.Load()
	})
}

// begin ends the setup. The first link pauses within the first large message, or among the small ones.
func (s *scene) begin() {
	s.links[0].begin(s.count * s.size / 3)
	for _, l := range s.links[1:] {
		l.begin(0)
	}
}

// sendInOrder calls send with one message after the other.
func (s *scene) sendInOrder(send func(data []byte) error) {
	s.begin()
	for i := range s.count {
		s.must(send(s.message(i)))
	}
}

// sendAtOnce calls send with each message in a goroutine of its own, and waits for these.
func (s *scene) sendAtOnce(send func(data []byte) error) {
	s.begin()
	errs := make([]error, s.count)
	var callers sync.WaitGroup
	for i := range s.count {
		callers.Go(func() { errs[i] = send(s.message(i)) })
	}
	callers.Wait()
	for _, err := range errs {
		s.must(err)
	}
}

// publishFrom publishes the messages with nats.go.
func (s *scene) publishFrom(nc *nats.Conn) {
	s.origin = nc
	s.sendInOrder(func(data []byte) error { return nc.Publish(subject, data) })
}

// awaitCopies waits until second copies of the messages have had their chance to arrive. In virtual time, it waits for
// longer than ack_wait. With real sockets, it waits until newer messages have passed each link, and then the receiver.
func (s *scene) awaitCopies() {
	if s.network != nil {
		time.Sleep(s.shape.pause + 40*time.Second)
		return
	}
	for _, l := range s.links {
		testenv.Eventually(s.t, "a marker at the end of the link", func() bool {
			s.must(s.origin.Publish(subject, []byte(linkMarker))) // repeated, because a packet may have only a part of one
			return l.hasMarker.Load()
		})
	}
	s.must(s.origin.Publish(subject, []byte(endMarker)))
	testenv.Eventually(s.t, "the last marker", s.hasEnded.Load)
}

// finish checks that each message arrives once, and returns the bytes that the links have carried.
func (s *scene) finish(anyOrder bool) (carried int) {
	select {
	case <-s.complete:
	case <-s.ctx.Done():
		s.must(context.Cause(s.ctx))
	}
	s.awaitCopies()
	s.t.Log(s.progress())

	s.mu.Lock()
	defer s.mu.Unlock()
	if anyOrder {
		slices.Sort(s.arrived)
	}
	for i, number := range s.arrived {
		if number != i {
			s.t.Fatalf("message %d has arrived at position %d; %d have arrived, and %d were sent", number, i, len(s.arrived), s.count)
		}
	}
	return s.carried()
}
