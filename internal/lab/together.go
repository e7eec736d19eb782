package lab

import (
	"context"
	"errors"
	"fmt"
	"os"

	"vigil/internal/lab/fault"
)

// PlayTogether starts all stages, and then causes the faults of all stages at the same time. So no process starts while
// another one is measured. PlayTogether sets the Hosts and Dir of the stages.
func PlayTogether(ctx context.Context, mode fault.Mode, stages []*Stage) (err error) {
	dir, err := NewScratch()
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if _, err := NewSecurity(dir); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, fault.Each(stages, (*Stage).Close)) }()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	hosts := &Hosts{Mode: mode}
	for _, s := range stages {
		s.Hosts, s.Dir = hosts, dir
	}
	for _, step := range []func(*Stage, context.Context) error{(*Stage).Start, (*Stage).Play} {
		_ = fault.Each(stages, func(s *Stage) error {
			if err := step(s, ctx); err != nil {
				cancel(fmt.Errorf("lab: %s: %w", s.Broker, err)) // keeps the first error, which causes the others
			}
			return nil
		})
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}
