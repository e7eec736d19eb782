//go:build slow && unix

// Package leaderloss_test tests Store, StoreAsync and Batches while a stream in a cluster of nats-server processes loses its leader.
package leaderloss_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"vigil/auth"
	"vigil/internal/lab/cluster"
	"vigil/internal/protocol/jsapi"
	"vigil/internal/testenv"
	"vigil/publisher"
)

func TestMain(m *testing.M) { cluster.Main(m, len(faults)+1) }

var faults = []leaderFault{
	{name: "kill", begin: func(s *cluster.Server) error { s.Process.Kill(); return nil }},
	{
		name:  "hang",
		begin: func(s *cluster.Server) error { return s.Process.Freeze() },
		end:   func(s *cluster.Server) error { return s.Process.Thaw() },
	},
}

var routes = []route{
	{name: "plain", user: "shop", published: "plain.STREAM", held: "plain.STREAM"},
	{name: "mapped", user: "shop", published: "orders.STREAM.ORDER", held: "part.STREAM.>"},
	{name: "imported", user: "partner", published: "shared.STREAM.ORDER", held: "shared.STREAM.>"},
}

var methods = []method{
	{name: "StoreAsync", batch: 50, start: startStoreAsync}, // more subjects than the publisher retries at one time
	{name: "Store", batch: 10, start: startStore},
}

type leaderFault struct {
	name       string
	begin, end func(*cluster.Server) error // end is nil if the server does not return
}

// route is the way from a publisher to its stream. In the subjects, STREAM is the stream's name, and ORDER an order's number.
type route struct{ name, user, published, held string }

// method is a way to store a message. start does not wait for the result; the function that it returns does.
type method struct {
	name  string
	batch int // messages in each phase of the test
	start func(context.Context, *publisher.Publisher, *publisher.Msg) awaitFunc
}

type awaitFunc func() (publisher.Stored, error)

func startStoreAsync(ctx context.Context, pub *publisher.Publisher, m *publisher.Msg) awaitFunc {
	pending, err := pub.StoreMsgAsync(ctx, m)
	if err != nil {
		return func() (publisher.Stored, error) { return publisher.Stored{}, err }
	}
	return func() (publisher.Stored, error) { return pending.Wait(ctx) }
}

func startStore(ctx context.Context, pub *publisher.Publisher, m *publisher.Msg) awaitFunc {
	await := sync.OnceValues(func() (publisher.Stored, error) { return pub.StoreMsg(ctx, m) })
	go await() // ends with ctx at the latest
	return await
}

// Each message is stored exactly once, or its error is true. An election takes seconds, so all cases of a fault share one.
func TestStoredOnceOrTrueError(t *testing.T) {
	for _, fault := range faults {
		t.Run(fault.name, func(t *testing.T) {
			t.Parallel()
			site := startSite(t)
			writers := startWriters(t, site)
			sendBatch := func() {
				for _, w := range writers {
					w.sendBatch(t)
				}
			}
			awaitResults := func() {
				for _, w := range writers {
					w.awaitResults(t)
				}
			}

			sendBatch() // the first ack shows a publisher that its stream exists
			awaitResults()
			site.moveLeadersToVictim(t)

			sendBatch() // the fault meets some of these messages on their way
			began := time.Now()
			testenv.Must(t, fault.begin(site.victim))
			sendBatch()
			awaitResults()
			elections := site.awaitElections(t, began)

			if fault.end != nil { // the old leader now reads the copies that were sent to it
				testenv.Must(t, fault.end(site.victim))
				site.awaitReplicas(t)
			}
			sendBatch()
			awaitResults()

			for _, w := range writers {
				t.Run(w.name, func(t *testing.T) { w.check(t, site.readOrders(t, w.stream), elections[w.stream]) })
			}
		})
	}
}

// writer is one case of the table. It has its own publisher and its own stream.
type writer struct {
	name, stream string
	route        route
	method       method
	repeatsIDs   bool // the writer sets the message IDs, and every tenth message repeats the previous one
	pub          *publisher.Publisher
	calls        []*call
}

// call is one message and its result.
type call struct {
	order  string    // the data of the message
	await  awaitFunc // nil after the result
	stored publisher.Stored
	err    error
}

func startWriters(t *testing.T, site *site) (writers []*writer) {
	for _, route := range routes {
		for _, ids := range []string{"generated", "repeated"} {
			for _, method := range methods {
				w := &writer{name: route.name + "/" + ids + "/" + method.name, route: route, method: method, repeatsIDs: ids == "repeated"}
				w.stream = strings.ReplaceAll(w.name, "/", "-")
				site.createStream(t, jetstream.StreamConfig{
					Name:       w.stream,
					Subjects:   []string{strings.ReplaceAll(route.held, "STREAM", w.stream)},
					Replicas:   cluster.Size,
					Storage:    jetstream.MemoryStorage, // no server restarts
					Duplicates: time.Hour,               // outlasts the test on any machine
				})
				writers = append(writers, w)
			}
		}
	}
	for _, w := range writers {
		w.pub = testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), site.survivor.URL(), publisher.Config{
			Auth:    auth.Password(w.route.user, password),
			OnEvent: func(publisher.Event) {}, // keeps the warnings out of the test's output
		}))
		t.Cleanup(func() { _ = w.pub.Close() }) // check has seen each error
	}
	return writers
}

func (w *writer) sendBatch(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	t.Cleanup(cancel) // the calls outlast this function
	for range w.method.batch {
		number := len(w.calls)
		if w.repeatsIDs && number%10 == 9 {
			number--
		}
		order := strconv.Itoa(number)
		m := &publisher.Msg{Subject: strings.NewReplacer("STREAM", w.stream, "ORDER", order).Replace(w.route.published), Data: []byte(order)}
		if w.repeatsIDs {
			m.Header = publisher.Header{"Nats-Msg-Id": {order}}
		}
		w.calls = append(w.calls, &call{order: order, await: w.method.start(ctx, w.pub, m)})
	}
}

func (w *writer) awaitResults(t *testing.T) {
	t.Helper()
	for _, c := range w.calls {
		if c.await == nil {
			continue
		}
		c.stored, c.err = c.await()
		c.await = nil
		if errors.Is(c.err, context.DeadlineExceeded) {
			t.Fatalf("%s: order %s has no result: %v", w.name, c.order, c.err)
		}
	}
}

// longElection is the time without a leader from which ErrNoStream is allowed for a mapped or imported subject. The publisher
// cannot distinguish that from a deleted stream, and waits only for jsapi.ElectionTimeout. An attempt before that takes up to 3 s.
const longElection = jsapi.ElectionTimeout - 3*time.Second

// check compares the results with sequences, which has the places of each order in the stream.
func (w *writer) check(t *testing.T, sequences map[string][]uint64, election time.Duration) {
	mayMissStream := w.route.name != "plain" && election >= longElection
	if mayMissStream {
		t.Logf("the election took %v, so ErrNoStream is allowed", election)
	}
	var problems []string
	for i, c := range w.calls {
		isDuringFault := i >= w.method.batch && i < len(w.calls)-w.method.batch
		var problem string
		switch at := sequences[c.order]; {
		case len(at) > 1:
			problem = "is stored more than once"
		case c.err == nil && !slices.Equal(at, []uint64{c.stored.Sequence}):
			problem = fmt.Sprint("has an ack for the sequence ", c.stored.Sequence)
		case c.err == nil:
			continue
		case len(at) == 1 && !w.mayHaveStored(c.order):
			problem = "is stored despite its error"
		case errors.Is(c.err, publisher.ErrNoStream) && !mayMissStream:
			problem = "has failed with ErrNoStream"
		case !isDuringFault:
			problem = "has failed while its stream had a leader"
		default:
			continue
		}
		problems = append(problems, fmt.Sprintf("order %s %s; sequences in the stream: %v; error: %v", c.order, problem, sequences[c.order], c.err))
	}
	if len(problems) > 0 {
		t.Errorf("%d of %d results are wrong, after an election of %v. The first: %s", len(problems), len(w.calls), election, problems[0])
	}
}

// mayHaveStored reports whether the result of a call for the order, which can be a repeat, allows it to be in the stream.
func (w *writer) mayHaveStored(order string) bool {
	return slices.ContainsFunc(w.calls, func(c *call) bool {
		return c.order == order && (c.err == nil || strings.Contains(c.err.Error(), "may be stored"))
	})
}
