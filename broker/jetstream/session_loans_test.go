package jetstream

import (
	"bytes"
	"context"
	"crypto/sha256"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker/internal/service"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

// largePayload returns random bytes that end with their checksum. Some are just too small for a loan.
func largePayload(seed int) []byte {
	b := make([]byte, service.MinLoan-sha256.Size-1+seed%4*seed%7*10_000+seed%2)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(b)
	sum := sha256.Sum256(b)
	return append(b, sum[:]...)
}

func isIntact(payload []byte) bool {
	n := max(len(payload)-sha256.Size, 0)
	sum := sha256.Sum256(payload[:n])
	return bytes.Equal(payload[n:], sum[:])
}

// The broker writes large messages from the store's own memory. Meanwhile, they are erased, purged and pushed out.
func TestRemovalsChangeNoByteOfLargeMessages(t *testing.T) {
	for _, storage := range []nats.StorageType{nats.MemoryStorage, nats.FileStorage} {
		t.Run(storage.String(), func(t *testing.T) {
			const kept, all = 40, 120
			url := start(t, t.TempDir()).URL()
			connect := func() (*nats.Conn, nats.JetStreamContext) {
				nc := streamtest.Connect(t, url)
				js, err := nc.JetStream(nats.MaxWait(testenv.Patience))
				testenv.Must(t, err)
				return nc, js
			}
			_, js := connect()
			_, err := js.AddStream(&nats.StreamConfig{Name: "S", Subjects: []string{"s"}, Storage: storage, MaxMsgs: kept, AllowDirect: true})
			testenv.Must(t, err)
			publish := func(seq int) {
				m := &nats.Msg{Subject: "s", Data: largePayload(seq)}
				if seq%3 == 0 {
					m.Header = nats.Header{"Seq": {strconv.Itoa(seq)}}
				}
				_, err := js.PublishMsg(m)
				testenv.Must(t, err)
			}
			for seq := 1; seq <= kept; seq++ {
				publish(seq)
			}

			ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
			defer cancel()
			var readers sync.WaitGroup
			defer readers.Wait()
			// With two subscribers, the broker must copy the payload.
			for name, subscribers := range map[string]int{"one": 1, "two": 2} {
				for range subscribers {
					nc, _ := connect()
					sub, err := nc.SubscribeSync(name)
					testenv.Must(t, err)
					testenv.Must(t, nc.Flush())
					readers.Go(func() { readLarge(ctx, t, sub, all) })
				}
				_, err = js.AddConsumer("S", &nats.ConsumerConfig{DeliverSubject: name, AckPolicy: nats.AckNonePolicy})
				testenv.Must(t, err)
			}
			_, getter := connect()
			readers.Go(func() {
				for seq := uint64(1); seq <= all; seq++ {
					if m, err := getter.GetMsg("S", seq, nats.DirectGet()); err == nil && !isIntact(m.Data) {
						t.Errorf("a direct get of message %d has other bytes", seq)
					}
				}
			})
			for seq := kept + 1; seq <= all; seq++ {
				switch {
				case seq%30 == 0:
					testenv.Must(t, js.PurgeStream("S"))
				case seq%30 > 20 || seq < 50:
					testenv.Must(t, js.SecureDeleteMsg("S", uint64(seq-9)))
				}
				publish(seq)
			}
		})
	}
}

// readLarge checks each message up to the one with the sequence last.
func readLarge(ctx context.Context, t *testing.T, sub *nats.Subscription, last uint64) {
	for seq := uint64(0); seq < last; {
		m, err := sub.NextMsgWithContext(ctx)
		if err != nil {
			t.Errorf("%s, after message %d: %v", sub.Subject, seq, err)
			return
		}
		meta, _ := m.Metadata()
		if seq = meta.Sequence.Stream; !bytes.Equal(m.Data, largePayload(int(seq))) {
			t.Errorf("%s: message %d has other bytes", sub.Subject, seq)
		}
	}
}
