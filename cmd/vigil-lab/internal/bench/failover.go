package bench

import (
	"context"
	"time"
)

// playFailover runs a round of a contender of the kind [Failover]. The sample has the reconnect time as p50.
func (c Contender) playFailover(ctx context.Context) (sample, error) {
	s := noSample()
	took, within, err := c.FailOver(ctx)
	if err != nil {
		return s, err
	}
	s.p50 = float64(took.Microseconds())
	s.inTime = took <= within
	return s, nil
}

// failoverTime is about how long a round takes: a cluster starts, a server loses power, and the clients reconnect.
const failoverTime = 9 * time.Second
