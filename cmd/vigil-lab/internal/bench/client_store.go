package bench

import (
	"context"
	"encoding/json"
	"fmt"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/cmd/vigil-lab/internal/bench/worker"
	"vigil/internal/protocol/jsapi"
)

// measureClientStore runs a measured round of a client that stores messages as fast as it can. The stream must then have
// each of them once.
func measureClientStore(ctx context.Context, t *target, timing timing) (sample, error) {
	stream, err := newStreamClient(ctx, t)
	if err != nil {
		return noSample(), err
	}
	defer stream.c.Close()
	c, err := worker.Dial(ctx, t.addr, load.SetupTimeout)
	if err != nil {
		return noSample(), err
	}
	defer c.Close()
	s, err := t.clientWindow(ctx, c, timing, nil)
	if err != nil {
		return s, err
	}
	last, err := c.Ask(worker.Stop)
	if err != nil {
		return s, err
	}
	return s, stream.c.WithDeadline(load.SetupTimeout, func() error { return stream.expectMessages(last.Ops) })
}

func (s *streamClient) expectMessages(want int64) error {
	answer, err := s.api("STREAM.INFO."+storedStream, "")
	if err != nil {
		return err
	}
	var stream jsapi.Stream
	if err := json.Unmarshal(answer, &stream); err != nil {
		return err
	}
	if got := int64(stream.State.Messages); got != want {
		return fmt.Errorf("the stream has %d of %d messages", got, want)
	}
	return nil
}
