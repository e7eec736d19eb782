//go:build !linux

package broker

import "net"

// The poller needs Linux. On other systems every client has a transport.Plain, with a
// goroutine that reads from it. socket_linux.go describes these functions.
type (
	pollers struct{}
	polled  struct{}
)

func (b *Broker) startAcceptor() bool { return false }
func (b *Broker) stopAcceptor()       {}
func (b *Broker) stopPolling()        {}
func (b *Broker) closePoller()        {}

func (c *client) tryPoll(net.Conn) bool { return false }
func (c *client) beginPolled()          {}
func (c *client) isPolled() bool        { return false }
func (c *client) WakeUp()               {}
func (c *client) startPolling()         {}
func (c *client) RunBlocking(f func())  { f() }
func (c *client) KeepPolling()          {}
func (c *client) BeginLargeBatch()      {}
