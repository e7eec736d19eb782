//go:build !linux

package testenv

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
)

// No common system chooses one of these ports by itself, for a listener or a connection.
const firstPort, numPorts = 10000, 22000

// Each process begins at a random port, and never uses one twice.
var (
	portOffset = rand.N(numPorts)
	portsTried atomic.Int32
)

// reservePort finds a port that is free now. It cannot reserve the port: on this system, a bound socket
// would prevent the test's server from listening.
func reservePort() (port int, release func(), err error) {
	for range numPorts {
		port = firstPort + (portOffset+int(portsTried.Add(1)))%numPorts
		var l net.Listener
		l, err = net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err == nil {
			return port, func() {}, l.Close()
		}
	}
	return 0, nil, err
}
