//go:build slow

package cli_test

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv"
)

// BenchmarkSteadyState compares the CPU time of the broker's process with that of nats-server, for many streams at their
// limits, and for many consumers at different places of a stream. The goal is a ratio of at most 1.
//
//	go test -tags slow -run '^$' -bench SteadyState -benchtime 1x ./integration/commands/cli
func BenchmarkSteadyState(b *testing.B) {
	for _, n := range []int{20, 200} {
		b.Run(fmt.Sprint(n, "-full-streams"), func(b *testing.B) {
			ours, theirs := startBenchServers(b, n)
			ours.createFullStreams(b)
			theirs.createFullStreams(b)
			compareCPU(b, ours, theirs, (*benchClient).publishInTurn)
		})
		b.Run(fmt.Sprint(n, "-readers"), func(b *testing.B) {
			ours, theirs := startBenchServers(b, n)
			ours.createReaders(b)
			theirs.createReaders(b)
			compareCPU(b, ours, theirs, (*benchClient).fetchInTurn)
		})
	}
}

const steadyPayload, readerDistance = 500, 200

func (k *benchClient) inTurn(i int) int { return i % k.keys }

func (k *benchClient) createFullStreams(b *testing.B) {
	for i := range k.keys {
		_, err := k.js.CreateStream(b.Context(), jetstream.StreamConfig{Name: fmt.Sprint("s", i), MaxMsgs: 150})
		testenv.Must(b, err)
	}
	k.publishInTurn(b)
}

func (k *benchClient) publishInTurn(b *testing.B) int {
	k.request(b, requestsPerRound, "s", make([]byte, steadyPayload), k.inTurn)
	return requestsPerRound
}

func (k *benchClient) createReaders(b *testing.B) {
	stream, err := k.js.CreateStream(b.Context(), jetstream.StreamConfig{Name: "s", Subjects: []string{"s.*"}})
	testenv.Must(b, err)
	k.request(b, k.keys*readerDistance, "s.", make([]byte, steadyPayload), k.inTurn)
	for i := range k.keys {
		_, err := stream.CreateConsumer(b.Context(), jetstream.ConsumerConfig{Durable: fmt.Sprint(i), AckPolicy: jetstream.AckNonePolicy,
			DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: uint64(1 + i*readerDistance)})
		testenv.Must(b, err)
	}
}

// fetchInTurn fetches single messages. It first publishes as many as one consumer reads, so that none reaches the end.
func (k *benchClient) fetchInTurn(b *testing.B) int {
	k.request(b, requestsPerRound/k.keys, "s.", make([]byte, steadyPayload), k.inTurn)
	k.request(b, requestsPerRound, "$JS.API.CONSUMER.MSG.NEXT.s.", []byte("1"), k.inTurn)
	return requestsPerRound
}
