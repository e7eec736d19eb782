//go:build slow

package subscriber_test

import (
	"fmt"
	"net/url"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

// provingReader is a reader whose subject gets no message during an outage.
type provingReader struct {
	stream  string
	kind    string // Replay or Durable
	user    string // see addLogins
	hasRead bool   // it has received a message earlier
}

// provingStreams has the settings of their streams. A large one exceeds 64 KiB.
var provingStreams = map[string]struct {
	replicas int
	isLarge  bool
}{
	"small":  {1, false},
	"large":  {1, true},
	"small3": {3, false},
	"large3": {3, true},
}

// provingReaders returns the readers that can prove after a change of servers that they have missed nothing. Without
// replicas, most need a request that a narrow login may not make.
func provingReaders() (readers []provingReader) {
	for _, stream := range []string{"small", "large", "small3", "large3"} {
		for _, hasRead := range []bool{false, true} {
			readers = append(readers, provingReader{stream, "Replay", "owner", hasRead}, provingReader{stream, "Durable", "owner", hasRead})
		}
	}
	return append(readers,
		provingReader{"small", "Replay", "noget", true},
		provingReader{"large", "Replay", "noget", false},
		provingReader{"large", "Durable", "noget", false},
		provingReader{"small3", "Replay", "noget", false},
		provingReader{"small3", "Durable", "own", false},
		provingReader{"large3", "Durable", "own", true},
	)
}

func (p provingReader) subscribe(r *numberReader) error {
	subject := p.stream + ".never"
	if p.hasRead {
		subject = p.stream + ".once"
	}
	if p.kind == "Replay" {
		return r.subscribe(subject)
	}
	name := p.user
	if name != "own" { // that login has only one consumer in a stream
		name = fmt.Sprint(p.user, "-", p.hasRead)
	}
	return r.subscribe(subject, subscriber.Durable(name), subscriber.FromNow())
}

// The reader's next connection has another server ID, although the servers of its stream have kept running.
func TestQuietReaderKeepsItsProofAtAnotherServer(t *testing.T) {
	t.Parallel()
	t.Run("a balancer moves it", func(t *testing.T) {
		t.Parallel()
		d := deploy(t, 3, nil, func(o *server.Options) { addLogins(o, "own") })
		wantProofAfterMove(t, d, d.servers[0], func() *server.Server { return d.servers[1] })
	})
	t.Run("its leaf node restarts", func(t *testing.T) {
		t.Parallel()
		d := deploy(t, 3, nil, func(o *server.Options) {
			addLogins(o, "own")
			o.JetStreamDomain = "hub"
			o.LeafNode = server.LeafNodeOpts{Host: "127.0.0.1", Port: testenv.Port(t), AuthTimeout: testenv.Patience.Seconds()}
		})
		leaf := d.startLeaf(t)
		wantProofAfterMove(t, d, leaf, func() *server.Server {
			natsserver.Stop(leaf)
			return d.startLeaf(t)
		})
	})
}

// startLeaf starts a leaf node that uses the domain hub of the deployment.
func (d *deployment) startLeaf(t *testing.T) *server.Server {
	hub := &url.URL{Scheme: "nats", User: url.UserPassword("owner", "x"), Host: fmt.Sprint("127.0.0.1:", d.options[0].LeafNode.Port)}
	o := server.Options{ServerName: "leaf", JsAccDefaultDomain: map[string]string{server.DEFAULT_GLOBAL_ACCOUNT: "hub"}}
	o.LeafNode.Remotes = []*server.RemoteLeafOpts{{URLs: []*url.URL{hub}}}
	addLogins(&o, "own")
	leaf := natsserver.Start(t, o)
	testenv.Eventually(t, "the hub's interest", func() bool { return leaf.GlobalAccount().SubscriptionInterest("$JS.hub.API.STREAM.NAMES") })
	return leaf
}

// wantProofAfterMove connects the provingReaders to first, and then to the result of next.
func wantProofAfterMove(t *testing.T, d *deployment, first *server.Server, next func() *server.Server) {
	for name, s := range provingStreams {
		d.add(t, name, map[string]any{"num_replicas": s.replicas}, name+".*")
		if s.isLarge {
			testenv.MustGet[publisher.Stored](t)(d.pub.Store(within(t), name+".other", make([]byte, uncheckedSize)))
		}
		d.storeOnce(t, name+".other", 0, 1)
	}
	var b balancer
	b.moveTo(first)
	readers := make(map[provingReader]*numberReader)
	var subscribing sync.WaitGroup
	for _, p := range provingReaders() {
		readers[p] = connectNumberReader(t, loginAt(first, p.user), subscriber.Config{Dial: b.dial})
	}
	for p, r := range readers {
		subscribing.Go(func() { // each replicated consumer needs an election; the goroutine ends after that
			if err := p.subscribe(r); err != nil {
				t.Errorf("%+v: %v", p, err)
			}
		})
	}
	subscribing.Wait()
	for name := range provingStreams {
		d.storeOnce(t, name+".once", 0, 1)
		d.storeOnce(t, name+".other", 1, 3)
	}
	for p, r := range readers {
		if p.hasRead {
			r.await(t, 0, 1)
		}
	}

	b.moveTo(next())
	for p, r := range readers {
		r.events.Next(t, subscriber.EventResumed)
		if e := r.events.Next(t, subscriber.EventCaughtUp); !e.NoneMissed {
			t.Errorf("%+v: %v", p, e)
		}
	}
}
