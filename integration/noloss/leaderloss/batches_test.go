//go:build slow && unix

package leaderloss_test

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"vigil/auth"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// The server that leads the stream and the consumer is killed during a batch. Batches may repeat orders, but skip none.
func TestBatchesSkipNothing(t *testing.T) {
	t.Parallel()
	const stored = 3000
	site := startSite(t)
	site.createStream(t, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"plain.orders"}, Replicas: 3})
	site.moveLeadersToVictim(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*testenv.Patience)
	defer cancel()
	sub, err := subscriber.Connect(ctx, site.survivor.URL(), subscriber.Config{Auth: auth.Password("shop", password)})
	testenv.Must(t, err)
	defer sub.Close()
	pub := testenv.MustGet[*publisher.Publisher](t)(publisher.From(sub))
	for i := range stored {
		testenv.MustGet[*publisher.PendingStore](t)(pub.StoreAsync(ctx, "plain.orders", []byte(strconv.Itoa(i))))
	}
	testenv.Must(t, pub.Flush(ctx))
	orders, err := sub.Subscribe("plain.orders", subscriber.Replay(subscriber.Durable("billing")))
	testenv.Must(t, err)
	site.moveConsumerToVictim(t, "ORDERS", "billing")

	next, isKilled := uint64(1), false
	for batch, err := range orders.Batches(ctx, 100) {
		if err != nil {
			t.Fatalf("before order %d: %v", next, err)
		}
		for _, m := range batch {
			if m.Sequence > next {
				t.Fatalf("order %d came before %d", m.Sequence, next)
			}
			next = max(next, m.Sequence+1)
		}
		if n, isKnown := orders.Backlog(); n == 0 && isKnown {
			t.Fatalf("before order %d, the backlog is 0", next)
		}
		if next > stored {
			break
		}
		if len(batch) == 1 && !isKilled {
			time.Sleep(10 * time.Millisecond) // leaves orders for the time when the reader prefetches
		} else if !isKilled {
			site.victim.Process.Kill()
			isKilled = true
		}
	}
	if !isKilled {
		t.Error("no batch had more than one order")
	}
}

func (s *site) moveConsumerToVictim(t *testing.T, stream, name string) {
	request := fmt.Appendf(nil, `{"placement": {"preferred": %q}}`, s.victimName)
	testenv.Eventually(t, "the consumer's leader at "+s.victimName, func() bool {
		consumer, err := s.js.Consumer(t.Context(), stream, name)
		if err != nil {
			return false
		}
		leader := consumer.CachedInfo().Cluster.Leader
		if leader != "" && leader != s.victimName { // the next round shows the result
			_, _ = s.js.Conn().Request("$JS.API.CONSUMER.LEADER.STEPDOWN."+stream+"."+name, request, requestTimeout)
		}
		return leader == s.victimName
	})
}
