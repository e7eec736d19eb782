package liveness

import (
	"net"
	"slices"
	"sync"
	"time"
)

// RecordLocalAddress records the address of this machine that the new connection nc uses.
func (l *DialLog) RecordLocalAddress(nc net.Conn) {
	local, _ := nc.LocalAddr().(*net.TCPAddr)
	l.local.Store(local)
}

// IsOrphaned reports whether this machine has lost the local address of old, which owns the log, and the latest new
// connection has another one. The machine must have that one: a custom dialer can use a network stack of its own.
func (l *DialLog) IsOrphaned(old net.Conn, now time.Time) bool {
	before, _ := old.LocalAddr().(*net.TCPAddr)
	latest := l.local.Load()
	if before == nil || latest == nil || before.IP.Equal(latest.IP) {
		return false
	}
	addresses, err := machineAddresses.get(now)
	l.addressErr.Store(&err)
	return hasIP(addresses, latest.IP) && !hasIP(addresses, before.IP)
}

// AddressErr returns the error if IsOrphaned has needed the addresses of this machine, and the system has refused to list them.
func (l *DialLog) AddressErr() error {
	if err := l.addressErr.Load(); err != nil {
		return *err
	}
	return nil
}

func hasIP(addresses []net.Addr, ip net.IP) bool {
	return slices.ContainsFunc(addresses, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}

// machineAddresses serves the whole process: after a change of network, each connection needs the list every PollInterval.
var machineAddresses = addressCache{list: net.InterfaceAddrs}

// maxAddressAge limits the calls of net.InterfaceAddrs, which reads all interfaces from the kernel.
const maxAddressAge = 100 * time.Millisecond

// addressCache has the recent addresses of this machine.
type addressCache struct {
	list func() ([]net.Addr, error) // fixed after construction

	mu sync.Mutex

	// Guarded by mu.
	addresses []net.Addr
	err       error
	listedAt  time.Time
}

// get returns no address if the system refuses the call. No connection then counts as orphaned.
func (c *addressCache) get(now time.Time) ([]net.Addr, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.listedAt).Abs() >= maxAddressAge { // callers read the clock before they get the lock
		c.addresses, c.err = c.list()
		c.listedAt = now
	}
	return c.addresses, c.err
}
