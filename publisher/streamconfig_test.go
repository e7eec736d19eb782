package publisher_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
)

func TestWorkQueueMustMatch(t *testing.T) {
	withTestBroker(t, brokertest.Config{JetStream: true}, func(t *testing.T, ctx context.Context, _ *brokertest.Broker, p *publisher.Publisher) {
		for name, isWorkQueue := range map[string]bool{"JOBS": true, "ORDERS": false} {
			created, err := p.EnsureStream(ctx, publisher.StreamConfig{Name: name, WorkQueue: isWorkQueue, MaxAge: -1, MaxBytes: 1000})
			testenv.Must(t, err)
			_, err = p.EnsureStream(ctx, created)
			testenv.Must(t, err)
			_, err = p.EnsureStream(ctx, publisher.StreamConfig{Name: name, WorkQueue: !isWorkQueue})
			if !errors.Is(err, publisher.ErrStreamDiffers) || !strings.Contains(err.Error(), "retention") {
				t.Errorf("%s with the other retention: %v", name, err)
			}
		}
		_, err := p.EnsureStream(ctx, publisher.StreamConfig{Name: "OLD", WorkQueue: true, MaxAge: time.Hour})
		if err == nil || !strings.Contains(err.Error(), "unfinished jobs") {
			t.Errorf("with MaxAge: %v", err)
		}
	})
}
