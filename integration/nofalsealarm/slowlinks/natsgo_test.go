//go:build slow

package slowlinks

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/guard"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// protection selects nats.go with or without the guard.
type protection bool

const plain, guarded protection = false, true

// pullHeartbeat is short, so that several heartbeats wait for one large message.
const pullHeartbeat = jetstream.PullHeartbeat(time.Second)

// connectNATS connects nats.go over a link. The test fails if it reconnects.
func (s *scene) connectNATS(url string, p protection) *nats.Conn {
	options := []nats.Option{nats.MaxReconnects(-1), nats.IgnoreDiscoveredServers()}
	if s.network != nil {
		options = append(options, nats.SetCustomDialer(s), nats.SkipHostLookup())
	}
	if p == guarded {
		options = append(options, guard.Option(guard.Config{}))
	}
	nc, err := natsclient.Connect(url, options...)
	s.must(err)
	s.t.Cleanup(func() {
		if n := nc.Stats().Reconnects; n > 0 {
			s.t.Errorf("nats.go has reconnected %d times", n)
		}
		nc.Close()
	})
	return nc
}

// subscribeAt subscribes with nats.go, and waits until its server has the subscription.
func (s *scene) subscribeAt(nc *nats.Conn, handler nats.MsgHandler) {
	_, err := nc.Subscribe(subject, handler)
	s.must(err)
	// Flush would take a timer from a pool of nats.go. A timer works only with the clock that it was made for.
	ctx, cancel := context.WithTimeout(s.ctx, testenv.Patience)
	defer cancel()
	s.must(nc.FlushWithContext(ctx))
}

// receiveAt records the messages that a subscription of nc gets.
func (s *scene) receiveAt(nc *nats.Conn) { s.subscribeAt(nc, func(m *nats.Msg) { s.record(m.Data) }) }

// readStreamAt records the messages of the stream at the server of nc.
func (s *scene) readStreamAt(nc *nats.Conn) {
	consumer, err := s.jetStream(nc).CreateConsumer(s.ctx, stream, jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, InactiveThreshold: time.Hour})
	s.must(err)
	consuming, err := consumer.Consume(func(m jetstream.Msg) { s.record(m.Data()) })
	s.must(err)
	s.t.Cleanup(consuming.Stop)
}

// echo makes the far client record requests, and answer each with its own data.
func (s *scene) echo() {
	s.subscribeAt(s.far, func(m *nats.Msg) {
		s.record(m.Data)
		_ = m.Respond(m.Data) // the caller fails without an answer
	})
}

func checkEcho(request, reply []byte) error {
	if !bytes.Equal(request, reply) {
		return errors.New("the reply differs from the request")
	}
	return nil
}

func (s *scene) durableConsumer(nc *nats.Conn) jetstream.Consumer {
	consumer, err := s.jetStream(nc).CreateConsumer(s.ctx, stream, jetstream.ConsumerConfig{Durable: "reader"})
	s.must(err)
	return consumer
}

func (s *scene) recordAndAck(m jetstream.Msg) {
	s.record(m.Data())
	_ = m.Ack() // without the ack, the message arrives twice
}

func natsSubscribe(p protection) func(*scene) {
	return func(s *scene) {
		s.receiveAt(s.connectNATS(s.coreServer(), p))
		s.publishFrom(s.far)
	}
}

// natsSubscribeTwice subscribes at both servers of a cluster, and ignores the messages from the second.
func natsSubscribeTwice(s *scene) {
	first, second := s.cluster()
	s.subscribeAt(s.connectNATS(second, plain), func(m *nats.Msg) { s.probed.Store(true) })
	s.awaitInterest(s.far)
	s.receiveAt(s.connectNATS(first, plain))
	s.publishFrom(s.far)
}

func natsReadStream(s *scene) {
	s.readStreamAt(s.connectNATS(s.streamServer(), plain))
	s.publishFrom(s.far)
}

func natsConsume(p protection) func(*scene) {
	return func(s *scene) {
		nc := s.connectNATS(s.streamServer(), p)
		options := []jetstream.PullConsumeOpt{pullHeartbeat}
		if p == guarded {
			options = append(options, guard.ConsumeErrHandler(nc, nil))
		}
		consuming, err := s.durableConsumer(nc).Consume(s.recordAndAck, options...)
		s.must(err)
		s.t.Cleanup(consuming.Stop)
		s.publishFrom(s.far)
	}
}

func guardedIterator(s *scene) {
	nc := s.connectNATS(s.streamServer(), guarded)
	// After a missed heartbeat, nats.go requests a second batch, with or without the guard. Its iterator buffers only one,
	// and drops the rest if the reader is late. So one batch must have space for all messages, and for the heartbeats.
	messages, err := s.durableConsumer(nc).Messages(pullHeartbeat, jetstream.PullMaxMessages(s.count+100))
	s.must(err)
	report, done := guard.ConsumerErrors(nc), make(chan struct{})
	go func() { // The cleanup ends this goroutine, and waits for it.
		defer close(done)
		for {
			switch m, err := messages.Next(); {
			case errors.Is(err, jetstream.ErrMsgIteratorClosed):
				return
			case err != nil:
				report(err)
			default:
				s.recordAndAck(m)
			}
		}
	}()
	s.t.Cleanup(func() { messages.Stop(); <-done })
	s.publishFrom(s.far)
}

func natsPublish(p protection) func(*scene) {
	return func(s *scene) {
		nc := s.connectNATS(s.coreServer(), p)
		s.receiveAt(s.far)
		s.publishFrom(nc)
	}
}

func natsRequest(s *scene) {
	nc := s.connectNATS(s.coreServer(), plain)
	s.echo()
	s.sendAtOnce(func(data []byte) error {
		reply, err := nc.RequestWithContext(s.ctx, subject, data)
		if err != nil {
			return err
		}
		return checkEcho(data, reply.Data)
	})
}

// callers is scene.sendInOrder or scene.sendAtOnce.
type callers func(*scene, func(data []byte) error)

func natsStore(send callers) func(*scene) {
	return func(s *scene) {
		js := s.jetStream(s.connectNATS(s.streamServer(), plain))
		s.readStreamAt(s.far)
		send(s, func(data []byte) error {
			_, err := js.Publish(s.ctx, subject, data, jetstream.WithMsgID(rand.Text()))
			return err
		})
	}
}
