package subscriber_test

import (
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

func TestEndedReaderIsReleased(t *testing.T) {
	for name, option := range withAcks {
		t.Run(name, func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				p.fill(t, "a", 1, 1)
				_, s := p.program(t, taking(t, 2*time.Second), option)
				time.Sleep(time.Second)
				testenv.Must(t, s.Unsubscribe())
				time.Sleep(5 * time.Second)
				if !subscriber.IsReaderReleased(s) {
					t.Error("the Subscriber keeps the reader")
				}
				if !p.isAllAcked(t) {
					t.Error("the last message was not acked")
				}
			})
		})
	}
}
