//go:build slow

package docs

import (
	"context"
	"errors"
	"log"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
	"vigil/publisher"
)

func startRelease(ctx context.Context, pub *publisher.Publisher, settings publisher.StreamConfig) (err error) {
	_, err = pub.EnsureStream(ctx, settings)
	if errors.Is(err, publisher.ErrStreamDiffers) {
		log.Print(err) // names each difference
	} else if err != nil {
		return err
	}
	_, err = pub.Store(ctx, "orders.new", nil)
	return err
}

func TestBothReleasesOfARolloutStart(t *testing.T) {
	if shown := unindented(blockWith(t, workerPage, "ErrStreamDiffers")); !strings.Contains(unindented(readFile(t, "docs/rollout_test.go")), shown) {
		t.Errorf("the page shows other code:\n%s", shown)
	}
	atBothServers(t, func(t queueTest) {
		for _, maxAge := range []time.Duration{time.Hour, 24 * time.Hour} {
			testenv.Must(t, startRelease(t.ctx, t.pub, publisher.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}, MaxAge: maxAge}))
		}
	})
}
