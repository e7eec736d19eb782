//go:build slow

package statuspage_test

// This file tests what the page shows about the states of a system.

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testkit/pki"
)

// Two subscribers whose names differ only at their ends are closed as stale, and return one after the other.
func testStaleSubscriber(s *system) {
	const deployment = "production-eu-central-1-billing-worker-7d9f8b6c5d-"
	const first, second = deployment + "x2kqp", deployment + "m8zrw"
	s.start(settings{pingInterval: time.Second, pingMax: 2})
	s.connectFrozen(first, "orders.new")
	s.connectFrozen(second, "invoices.new")
	p := s.open()
	p.awaitFault(first+isLost+"stale", second+isLost+"stale")
	p.picture("lost")
	p.expectFit(phoneWindow)
	p.picture("lost-phone")

	s.connect(first) // without its subject, this is no return
	s.connect(second, "invoices.new")
	p.poll("only the first subscriber is lost", func() bool {
		text := p.text("main")
		return strings.Contains(text, first+" disconnected") && !strings.Contains(text, second+" disconnected")
	})
	p.await(hasFault)

	s.connect(first, "orders.new")
	p.awaitNoFault()
}

// isLost matches the text between the name of a lost subscriber and the reason.
const isLost = `.* has not reconnected.*`

func testSlowSubscriber(s *system) {
	s.start(settings{maxPending: 1 << 20})
	s.connectFrozen("billing", "orders.new")
	shop, order := s.connect("shop"), make([]byte, 256<<10)
	testenv.Eventually(s.t, "the server closes the subscriber", func() bool {
		_, err := shop.Request("orders.new", order, time.Millisecond)
		return errors.Is(err, nats.ErrNoResponders)
	})
	p := s.open()
	p.awaitFault("billing" + isLost + "slow")
	s.connect("billing", "orders.new")
	p.awaitNoFault()
}

// The reader has fetched its whole backlog in advance, so the consumer has nothing more to deliver.
func testStoppedDurable(s *system) {
	s.start(settings{})
	streams := s.streams()
	streams.add(jetstream.StreamConfig{Name: "ORDERS"}, 37)
	// These are the settings by which the doctor knows subscriber.Durable.
	config := jetstream.ConsumerConfig{Durable: "billing", FilterSubject: "ORDERS", AckWait: 5 * time.Second, MaxAckPending: 256}
	streams.addConsumer("ORDERS", config, 37)
	p := s.open()
	p.awaitFault(`billing.*they have stopped`)
	p.awaitText("#streamRows", `billing\D*37\b`)
}

func testStuckConsumers(s *system) {
	s.start(settings{})
	streams := s.streams()
	streams.add(jetstream.StreamConfig{Name: "ORDERS"}, 23)
	streams.addConsumer("ORDERS", jetstream.ConsumerConfig{Durable: "busy"}, 1)
	streams.addConsumer("ORDERS", jetstream.ConsumerConfig{Durable: "abandoned"}, 0)
	streams.addConsumer("ORDERS", jetstream.ConsumerConfig{Durable: "paused", PauseUntil: new(time.Now().Add(time.Hour))}, 0)
	streams.addConsumer("ORDERS", jetstream.ConsumerConfig{Durable: "full", MaxAckPending: 7}, 7)
	_, err := streams.js.CreatePushConsumer(s.t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "pushed", DeliverSubject: "nowhere"})
	testenv.Must(s.t, err)
	p := s.open()
	p.awaitFault(
		"abandoned.* has 23 messages to deliver, but no program requests them",
		"pushed.* has 23 messages to deliver, but its delivery subject has no subscriber",
		"paused.* is paused for another",
		"full.* delivers nothing until its reader acknowledges a message",
	)
	p.awaitText("h1", "^1 client: 3 stuck consumers, 1 paused consumer$")
	// The backlog includes the messages that are not acknowledged, as in vigil stream info.
	p.awaitText("#streamRows", `busy\D*23\D* 1 not acknowledged`, `paused\D*23\b`, `full\D*23\b`)
	p.picture("consumers")
	p.expectFit(phoneWindow)
	p.picture("consumers-phone")
}

func testFullStream(s *system) {
	s.start(settings{})
	streams := s.streams()
	streams.add(jetstream.StreamConfig{Name: "ORDERS", MaxMsgs: 5, Discard: jetstream.DiscardNew}, 5)
	p := s.open()
	p.awaitFault("stream ORDERS refuses new messages.*max_msgs")
	stream := testenv.MustGet[jetstream.Stream](s.t)(streams.js.Stream(s.t.Context(), "ORDERS"))
	testenv.Must(s.t, stream.Purge(s.t.Context()))
	p.awaitNoFault()
}

func testFailingCopies(s *system) {
	s.start(settings{})
	streams := s.streams()
	streams.add(jetstream.StreamConfig{Name: "COPY", Mirror: &jetstream.StreamSource{Name: "ORDERS"}}, 0)
	streams.add(jetstream.StreamConfig{Name: "ALL", Sources: []*jetstream.StreamSource{{Name: "INVOICES"}}}, 0)
	s.open().awaitFault("stream COPY cannot copy .*ORDERS", "stream ALL cannot copy .*INVOICES")
}

// A working reader with a backlog, a stream without readers, and clients that come and go are no faults.
func testHealthySystem(s *system) {
	s.start(settings{})
	streams := s.streams()
	streams.add(jetstream.StreamConfig{Name: "ORDERS"}, 40)
	streams.add(jetstream.StreamConfig{Name: "ARCHIVE", MaxMsgs: 3}, 5) // it drops old messages, and refuses none
	streams.addConsumer("ORDERS", jetstream.ConsumerConfig{Durable: "billing"}, 1)
	reader := testenv.MustGet[jetstream.Consumer](s.t)(streams.js.Consumer(s.t.Context(), "ORDERS", "billing"))
	p := s.open()
	headlines := p.record("h1")
	for handled := 1; handled <= 3; handled++ {
		name := fmt.Sprint("visitor-", handled)
		visitor := s.connectVisitor(name, "prices")
		order := testenv.MustGet[jetstream.Msg](s.t)(reader.Next(jetstream.FetchMaxWait(testenv.Patience)))
		testenv.Must(s.t, order.Ack())
		p.awaitText("#streamRows", fmt.Sprintf(`billing\D*%d\b`, 40-handled))
		p.awaitText("#rows", name)
		visitor.Close()
	}
	p.awaitText("h1", "^1 client, no problem found$")
	p.awaitNoFault()
	p.picture("healthy")
	isFault := func(h string) bool {
		return !strings.HasSuffix(h, "no problem found") && !strings.HasPrefix(h, "No answer")
	}
	if slices.ContainsFunc(headlines(), isFault) {
		s.t.Errorf("the headlines were %q", headlines())
	}
}

// Faults come first, and the page counts what it leaves out.
func testLongLists(s *system) {
	s.start(settings{})
	streams := s.streams()
	for i := range 106 {
		streams.add(jetstream.StreamConfig{Name: fmt.Sprint("S", i)}, 0)
	}
	streams.add(jetstream.StreamConfig{Name: "ZFULL", MaxMsgs: 1, Discard: jetstream.DiscardNew}, 1)
	for i := range 53 {
		streams.addConsumer("ZFULL", jetstream.ConsumerConfig{Durable: fmt.Sprint("reader-", i)}, 0)
	}
	p := s.open()
	p.awaitFault("53 stuck consumers", `\b7 more streams`, `\b43 more consumers`, `\b4 more (fault|problem|finding)s`)
	p.awaitText("#streamRows tr:first-child", "ZFULL")
}

func testFullDisk(s *system) {
	if s.kind == vigilBroker {
		s.start(settings{diskReserve: math.MaxInt64 / 2}) // no disk has that much free space
		s.streams()
		s.open().awaitFault("the disk is full", "Free disk space for streams: 0 B")
		return
	}
	// The monitoring of nats-server shows only the limit of its storage.
	s.start(settings{maxDisk: 64 << 10})
	js := s.streams().js
	_, err := js.CreateStream(s.t.Context(), jetstream.StreamConfig{Name: "ORDERS"})
	testenv.Must(s.t, err)
	testenv.Eventually(s.t, "a refused message", func() bool {
		_, err := js.Publish(s.t.Context(), "ORDERS", make([]byte, 1<<10))
		return err != nil
	})
	s.open().awaitFault("stream ORDERS refuses new messages: the streams of its server use")
}

func testLoginsAndCertificate(s *system) {
	authority := pki.New(s.t)
	s.start(settings{tls: authority.Server("127.0.0.1"), password: "right"})
	if _, err := natsclient.Connect(s.url, nats.UserInfo("ann", "wrong"), nats.Secure(authority.Client())); !errors.Is(err, nats.ErrAuthorization) {
		s.t.Fatalf("the wrong password got %v", err)
	}
	p := s.open()
	p.awaitText("#facts", `A certificate expires in \d`)
	if s.kind == vigilBroker { // nats-server does not report these
		p.awaitText("#facts", `Vigil's version: \S`, `Refused logins.* since the start: 1\.`, `Free disk space for streams: [\d.]+ [MGT]iB`)
	}
	p.picture("facts")
}

// Both ends show a leaf connection, and the leaf node reports that it has lost its hub.
func testLeafNode(leaf *system) {
	hub, port := *leaf, testenv.Port(leaf.t)
	hub.start(settings{leafPort: &broker.LeafPort{Host: "127.0.0.1", Port: port}})
	leaf.start(settings{leafRemotes: []broker.LeafRemote{{URLs: []string{fmt.Sprint("nats://127.0.0.1:", port)}}}})
	hub.open().awaitText("#rows .name", "^leaf node ")
	p := leaf.open()
	p.awaitText("#rows .name", "^hub ")
	p.awaitNoFault()
	hub.stop()
	p.awaitFault("is not connected to its hub")
	p.picture("leaf")
}
