package wait

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		err := For(ctx, time.Second)
		if took := time.Since(began); err != nil || took != time.Second {
			t.Errorf("%v after %v, want nil after 1s", err, took)
		}
		err = For(ctx, time.Hour)
		if took := time.Since(began); !errors.Is(err, context.DeadlineExceeded) || took != 3*time.Second {
			t.Errorf("%v after %v, want the deadline after 3s", err, took)
		}
	})
}
