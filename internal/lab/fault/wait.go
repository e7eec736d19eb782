package fault

import (
	"context"
	"time"

	"vigil/internal/base/wait"
)

// Wait waits for d and returns nil. If ctx is done first, it returns the cause of ctx.
func Wait(ctx context.Context, d time.Duration) error {
	if err := wait.For(ctx, d); err != nil {
		return context.Cause(ctx)
	}
	return nil
}
