package lab

import (
	"context"
	"sync"

	"vigil/internal/lab/fault"
)

// Hosts creates a network namespace for each client: a host of its own. All stages of a run share one Hosts.
type Hosts struct {
	// Mode is how faults are made. In proxy mode there are no network namespaces, and all processes run on this host.
	Mode fault.Mode

	mu   sync.Mutex
	used [lastHost + 1]bool // guarded by mu: the numbers of the clients' hosts
}

// MaxHosts is the maximum number of hosts at the same time, those of servers included.
const MaxHosts = 250

// lastHost is the highest number of a host. Clients get the highest free number, and servers the lowest.
const lastHost = 254

// addHost creates the host of a client. If routed is set, the host is behind a router. Hosts are created one after the
// other, and none after ctx has ended.
func (h *Hosts) addHost(ctx context.Context, sw *fault.Switch, c *ClientProcess, routed bool) (err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	n := lastHost
	for h.used[n] {
		n--
	}
	if routed {
		c.Host, err = sw.NewHostBehindRouter(n)
	} else {
		c.Host, err = sw.NewHost(n)
	}
	if err != nil {
		return err
	}
	h.used[n], c.hostNumber = true, n
	return nil
}

// removeHost removes the host of a client, if it has one.
func (h *Hosts) removeHost(c *ClientProcess) error {
	if c.Host == nil {
		return nil
	}
	err := c.Host.Close()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.used[c.hostNumber] = false
	return err
}
