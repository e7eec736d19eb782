// Package takeback_test checks the messages that clients take back, with nats-servers whose packets the kernel drops.
package takeback_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testsupport/testbroker/faultproxy"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/eventlog"
	"vigil/publisher"
)

func TestMain(m *testing.M) {
	testenv.SideBySide(12) // they wait for silences
	m.Run()
}

const (
	guarded      = "guard"
	resending    = "guard with ResendUnacknowledged"
	ownClient    = "publisher"
	ownClientTLS = "publisher with TLS"
)

// scene has a client that publishes numbers, and two servers. They are no cluster, so that no route can lose a message.
type scene struct {
	t       *testing.T
	servers [2]*brokertest.Broker
	events  eventlog.Log
	send    func(subject string) error
	sent    int

	mu       sync.Mutex
	received [2][]int // by server; guarded by mu
}

func newScene(t *testing.T, client string) *scene {
	testenv.NeedPrivilege(t, faultproxy.CheckDropPackets())
	s, secure := &scene{t: t}, &tls.Config{RootCAs: x509.NewCertPool()}
	for i := range s.servers {
		var cfg natstest.Config
		cfg.DropPackets, cfg.TLS = true, client == ownClientTLS
		s.servers[i] = natstest.Start(t, cfg)
		if cfg.TLS {
			secure.RootCAs.AddCert(s.servers[i].CA())
		}
		s.listen(i)
	}
	urls := s.servers[0].URL() + "," + s.servers[1].URL()
	if client == guarded || client == resending {
		cfg := guard.Config{OnEvent: s.events.Add, ResendUnacknowledged: client == resending}
		nc, err := nats.Connect(urls, nats.DontRandomize(), nats.Timeout(testenv.Patience), guard.Option(cfg))
		testenv.Must(t, err)
		t.Cleanup(nc.Close)
		s.send = func(subject string) error { return nc.Publish(subject, nil) }
		return s
	}
	cfg := publisher.Config{OnEvent: s.events.Add}
	if client == ownClientTLS {
		cfg.TLS = secure
	}
	s.servers[1].RefuseConnects(t) // on a busy machine, the second server could answer first
	cfg.KeepTrying = true
	pub, err := publisher.Connect(t.Context(), urls, cfg)
	testenv.Must(t, err)
	s.servers[1].Heal(t)
	t.Cleanup(func() { pub.Close() })
	s.send = func(subject string) error { return pub.Publish(t.Context(), subject, nil) }
	return s
}

// listen records the numbers at a server, over a connection that has no faults.
func (s *scene) listen(server int) {
	nc, err := nats.Connect("", nats.InProcessServer(natstest.Server(s.t, s.servers[server])), nats.Timeout(testenv.Patience))
	testenv.Must(s.t, err)
	s.t.Cleanup(nc.Close)
	_, err = nc.Subscribe("*", func(m *nats.Msg) {
		n, _ := strconv.Atoi(m.Subject)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.received[server] = append(s.received[server], n)
	})
	testenv.Must(s.t, err)
	testenv.Must(s.t, nc.FlushTimeout(testenv.Patience))
}

// publishUntil publishes 100 messages a second.
func (s *scene) publishUntil(isDone func() bool) {
	for began := time.Now(); !isDone(); s.sent++ {
		if time.Since(began) > testenv.Patience {
			s.t.Fatalf("no end after these events:\n%v", &s.events)
		}
		testenv.Must(s.t, s.send(strconv.Itoa(s.sent)))
		time.Sleep(10 * time.Millisecond)
	}
}

func (s *scene) publishFor(d time.Duration) {
	end := time.Now().Add(d)
	s.publishUntil(func() bool { return time.Now().After(end) })
}

func (s *scene) all() []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(slices.Values(slices.Concat(s.received[:]...)))
}

// finish waits until new messages arrive. It returns how many are lost, and the sums of the events.
func (s *scene) finish() (lost, unconfirmed, takenBack int64) {
	before := s.sent
	s.publishUntil(func() bool {
		all := s.all()
		isConnected := len(s.events.All(connection.EventLost)) == len(s.events.All(connection.EventResumed))
		return len(all) > 0 && all[len(all)-1] >= before && isConnected
	})
	all := s.all()
	unique := slices.Compact(slices.Clone(all))
	for _, e := range s.events.All(connection.EventResumed) {
		unconfirmed, takenBack = unconfirmed+e.Unconfirmed.Messages, takenBack+e.TakenBack.Messages
	}
	lost = int64(all[len(all)-1] + 1 - len(unique))
	s.t.Logf("%d lost, %d unconfirmed, %d taken back", lost, unconfirmed, takenBack)
	if len(all) > len(unique) || lost > unconfirmed {
		s.t.Errorf("%d duplicates; %d lost, but %d unconfirmed:\n%v", len(all)-len(unique), lost, unconfirmed, &s.events)
	}
	return lost, unconfirmed, takenBack
}

// Nothing is published before the cut. So the unconfirmed messages are exactly the lost ones.
func TestPowerLoss(t *testing.T) {
	t.Parallel()
	for _, client := range []string{guarded, resending, ownClient, ownClientTLS} {
		t.Run(client, func(t *testing.T) {
			t.Parallel()
			s := newScene(t, client)
			s.events.Next(t, connection.EventConnected)
			s.servers[0].BlackHole(t, brokertest.Both)
			lost, unconfirmed, takenBack := s.finish()
			if lost != unconfirmed || takenBack == 0 || client == resending && lost > 0 {
				t.Errorf("%d lost, %d unconfirmed, %d taken back:\n%v", lost, unconfirmed, takenBack, &s.events)
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			if !slices.IsSorted(s.received[1]) {
				t.Errorf("order %v", s.received[1])
			}
		})
	}
}

// The cut heals shortly before or after the client leaves its server.
func TestCutsCauseNoDuplicate(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	for seed := range uint64(testenv.Pick(0, 24, 600)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(seed, 1))
			upTo := func(ms int) time.Duration { return time.Duration(rng.IntN(ms)) * time.Millisecond }
			s := newScene(t, []string{guarded, ownClient, ownClientTLS}[seed%3])
			s.publishFor(upTo(900))
			s.servers[0].BlackHole(t, []brokertest.Direction{brokertest.Both, brokertest.ToBroker}[rng.IntN(2)])
			s.publishFor(800*time.Millisecond + upTo(1400))
			s.servers[0].Heal(t)
			s.publishFor(2 * time.Second) // a socket that was only closed would send its data in this time
			s.finish()
		})
	}
}
