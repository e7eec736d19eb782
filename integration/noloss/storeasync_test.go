//go:build slow

package noloss_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/publisher"
)

// The server is killed three times while messages are in flight. Each number must get the sequence that equals it.
func TestStoreAsyncOutlastsThreeKills(t *testing.T) {
	t.Parallel()
	const kills, perRound, ahead = 3, 5000, 2000
	for _, name := range []string{lab.Vigil, lab.NATSServer} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStreamServer(t, name, rig.OnLoopback)
			ctx, cancel := context.WithTimeout(t.Context(), kills*testenv.Patience)
			defer cancel()
			pub, err := publisher.Connect(ctx, "nats://"+s.addr, publisher.Config{Heartbeat: heartbeat.Within(testenv.Patience)})
			testenv.Must(t, err)
			defer pub.Close()
			_, err = pub.EnsureStream(ctx, publisher.StreamConfig{Name: "numbers", DuplicateWindow: time.Hour})
			testenv.Must(t, err)

			const total = (kills + 1) * perRound
			var results []*publisher.PendingStore
			for n := 1; n <= total; n++ {
				result, err := pub.StoreAsync(ctx, "numbers", []byte(strconv.Itoa(n)))
				testenv.Must(t, err)
				results = append(results, result)
				if n%perRound == 0 && n < total {
					testenv.MustGet[publisher.Stored](t)(results[n-ahead].Wait(ctx))
					s.process.Kill()
					s.start(t)
				}
			}
			testenv.Must(t, pub.Drain(ctx))

			for i, result := range results {
				if ack, err := result.Wait(ctx); err != nil || ack.Sequence != uint64(i+1) {
					t.Fatalf("number %d has the result %+v, %v", i+1, ack, err)
				}
			}
			sub := s.vigil(t, nil, "sub numbers --raw --all --count "+strconv.Itoa(total+1))
			awaitSuccess(t, s.vigil(t, nil, "pub numbers --jetstream "+strconv.Itoa(total+1))) // a late copy would come before it
			awaitSuccess(t, sub)
			checkNumbers(t, "the stream", printed(t, sub), 1, total+1)
		})
	}
}
