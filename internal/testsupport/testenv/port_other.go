//go:build !linux

package testenv

import "net"

// reservePort finds a port that is free now. It cannot reserve the port: on this system, a bound socket
// would prevent the test's server from listening.
func reservePort() (port int, release func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, nil, err
	}
	return l.Addr().(*net.TCPAddr).Port, func() {}, l.Close()
}
