package matrix

import (
	"context"
	"fmt"
	"slices"
	"time"

	"vigil/internal/lab"
)

// Failover simulates a power loss of the nats-server to which the named client is connected. The server is part of a
// cluster. took is the time until the client was connected to another server, and within is the limit for that time. The
// process must be isolated (fault.RunIsolated).
func Failover(ctx context.Context, contender string) (took, within time.Duration, err error) {
	c, err := lab.ContenderNamed(contender)
	if err != nil {
		return 0, 0, err
	}
	m := Matrix{Faults: []string{"power-off"}, Contenders: []string{contender}, Brokers: []string{lab.NATSCluster}, Activities: []Activity{Receiving}}
	found, err := m.Run(ctx)
	if err != nil {
		return 0, 0, err
	}
	within = c.MaxDetection + maxReconnectTime
	for _, cell := range found.Cells {
		if cell.ReconnectedMS != nil {
			return time.Duration(*cell.ReconnectedMS) * time.Millisecond, within, nil
		}
	}
	return 0, within, fmt.Errorf("lab: failover: %s did not connect to another server within the run: %q", contender, slices.Concat(found.Failed, found.Skipped))
}
