package subscriber_test

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/subscriber"
)

// benchReader begins to read the stream S from its first message, and calls handle for each message with the subject.
// It stops when the benchmark ends.
type benchReader func(b *testing.B, url, subject string, handle func())

// benchHandlers is the number of jobs that run at a time with Workers.
const benchHandlers = 64

// BenchmarkStream measures how fast a stored backlog is read. Server and reader share the process. The time includes
// the connect and the start of the consumer, so compare runs of the same length:
//
//	go test ./subscriber -run '^$' -bench Stream -benchtime 100000x
func BenchmarkStream(b *testing.B) {
	servers := []struct {
		name string
		keep keeper
	}{{"vigil", keepForBench}, {"nats-server", keepForBenchAtNATS}}
	filters := []struct {
		name, subject string
		stride        int // the reader gets one of this many messages
	}{{"all", "s.*", 1}, {"one", "s.0", 4}}
	readers := []struct {
		name string
		read benchReader
	}{
		{"Replay", readWith(subscriber.Replay(subscriber.FromBeginning()))},
		{"nats.go-ordered", readOrdered},
		{"Durable", readWith(subscriber.Replay(subscriber.Durable("d"), subscriber.FromBeginning()))},
		{"Durable-batches", readBatches},
		{"nats.go-written-acks", readWithWrittenAcks},
		{"nats.go-acks", readWithAcks},
		{"Workers", readWith(subscriber.Replay(subscriber.Workers("d")), subscriber.Concurrency(benchHandlers))},
		{"Workers-ahead", readWith(subscriber.Replay(subscriber.Workers("d")), subscriber.FetchAhead(256))},
		{"Workers-default", readWith(subscriber.Replay(subscriber.Workers("d")))},
	}
	for _, srv := range servers {
		for _, filter := range filters {
			for _, reader := range readers {
				b.Run(srv.name+"/"+filter.name+"/"+reader.name, func(b *testing.B) {
					s := startStreaming(b, srv.keep)
					s.add(b, "S", nil, "s.*")
					fillForBench(b, s.url, b.N*filter.stride)
					measureReader(b, reader.read, s.url, filter.subject)
				})
			}
		}
	}
}

func measureReader(b *testing.B, read benchReader, url, subject string) {
	var handled atomic.Int64
	done := make(chan struct{})
	all := int64(b.N)
	b.ReportAllocs()
	b.ResetTimer()
	read(b, url, subject, func() {
		if handled.Add(1) == all {
			close(done)
		}
	})
	<-done
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "msgs/s")
}

func keepForBench(t testing.TB, dir string, port int) (url string, stop func()) {
	streams := jetstream.New(jetstream.Config{Dir: dir})
	br, err := broker.Start(broker.Config{Port: port, Participants: []broker.Participant{streams}})
	testenv.Must(t, err)
	stop = sync.OnceFunc(func() { testenv.Must(t, br.Shutdown(context.Background())) })
	t.Cleanup(stop)
	return br.URL(), stop
}

func keepForBenchAtNATS(t testing.TB, dir string, port int) (url string, stop func()) {
	s := natsserver.Start(t, server.Options{Port: port, JetStream: true, StoreDir: dir})
	return urlOf(s), func() { natsserver.Stop(s) }
}

// fillForBench stores n messages of 128 bytes. The subjects s.0 to s.3 take turns.
func fillForBench(b *testing.B, url string, n int) {
	const batch = 2000 // nats-server drops messages if too many wait for the stream
	subjects := []string{"s.0", "s.1", "s.2", "s.3"}
	data := make([]byte, 128)
	js := connectNATS(b, url)
	defer js.Conn().Close()
	for i := range n {
		subject := subjects[i%len(subjects)]
		var err error
		if endsBatch := i%batch == batch-1 || i == n-1; endsBatch {
			_, err = js.Conn().Request(subject, data, testenv.Patience)
		} else {
			err = js.Conn().Publish(subject, data)
		}
		testenv.Must(b, err)
	}
}

func readWith(opts ...subscriber.Option) benchReader {
	return func(b *testing.B, url, subject string, handle func()) {
		sub := connectReplay(b, url, subscriber.Config{})
		_, err := sub.SubscribeFunc(subject, func(*subscriber.Msg) { handle() }, opts...)
		testenv.Must(b, err)
	}
}

func readBatches(b *testing.B, url, subject string, handle func()) {
	sub := connectReplay(b, url, subscriber.Config{})
	s, err := sub.Subscribe(subject, subscriber.Replay(subscriber.Durable("d"), subscriber.FromBeginning()))
	testenv.Must(b, err)
	go func() { // ends with the benchmark
		for batch := range s.Batches(b.Context(), 100) {
			for range batch {
				handle()
			}
		}
	}()
}

func readOrdered(b *testing.B, url, subject string, handle func()) {
	config := natsjs.OrderedConsumerConfig{FilterSubjects: []string{subject}}
	consumer, err := connectNATS(b, url).OrderedConsumer(b.Context(), "S", config)
	testenv.Must(b, err)
	consume(b, consumer, func(natsjs.Msg) { handle() })
}

// readWithAcks uses the defaults of nats.go. Its acks wait in a buffer, so a kill may repeat many messages.
func readWithAcks(b *testing.B, url, subject string, handle func()) {
	consumer := createNATSDurable(b, url, subject, 0)
	consume(b, consumer, func(m natsjs.Msg) {
		_ = m.Ack() // fails only after the end of the benchmark
		handle()
	})
}

// readWithWrittenAcks keeps the promise of Durable: the kernel has each ack before the next message begins.
func readWithWrittenAcks(b *testing.B, url, subject string, handle func()) {
	socket, err := net.Dial("tcp", strings.TrimPrefix(url, "nats://"))
	testenv.Must(b, err)
	b.Cleanup(func() { socket.Close() })
	_, err = fmt.Fprint(socket, "CONNECT {\"verbose\":false}\r\n")
	testenv.Must(b, err)
	go answerPings(socket)
	var ack []byte
	consumer := createNATSDurable(b, url, subject, 256)
	consume(b, consumer, func(m natsjs.Msg) {
		ack = append(ack[:0], "PUB "...)
		ack = append(ack, m.Reply()...)
		ack = append(ack, " 4\r\n+ACK\r\n"...)
		if _, err := socket.Write(ack); err != nil {
			b.Errorf("ack: %v", err)
		}
		handle()
	})
}

// answerPings keeps the server from closing the socket. It returns when the socket is closed.
func answerPings(socket net.Conn) {
	for lines := bufio.NewScanner(socket); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "PING") {
			_, _ = fmt.Fprint(socket, "PONG\r\n") // the next ack reports an error
		}
	}
}

func connectNATS(b *testing.B, url string) natsjs.JetStream {
	conn, err := nats.Connect(url)
	testenv.Must(b, err)
	b.Cleanup(conn.Close)
	js, err := natsjs.New(conn)
	testenv.Must(b, err)
	return js
}

// createNATSDurable creates a consumer. A maxAckPending of 0 is the default of the server.
func createNATSDurable(b *testing.B, url, subject string, maxAckPending int) natsjs.Consumer {
	config := natsjs.ConsumerConfig{Durable: "d", FilterSubject: subject, MaxAckPending: maxAckPending}
	consumer, err := connectNATS(b, url).CreateConsumer(b.Context(), "S", config)
	testenv.Must(b, err)
	return consumer
}

func consume(b *testing.B, consumer natsjs.Consumer, handler natsjs.MessageHandler) {
	consuming, err := consumer.Consume(handler)
	testenv.Must(b, err)
	b.Cleanup(consuming.Stop)
}
