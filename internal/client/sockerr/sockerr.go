// Package sockerr classifies the errors of sockets. Windows has its own numbers for them, which package syscall does
// not translate.
package sockerr

import (
	"errors"
	"slices"
	"syscall"
)

// IsReset reports whether the peer, or its machine, closed the connection abruptly.
func IsReset(err error) bool { return isOneOf(err, reset) }

// IsRefused reports whether no program listens at an address.
func IsRefused(err error) bool { return isOneOf(err, refused) }

// IsUnreachable reports whether this machine or a router reported that there is no host at an address.
func IsUnreachable(err error) bool { return isOneOf(err, unreachable) }

// IsInUse reports whether another socket has a local address.
func IsInUse(err error) bool { return isOneOf(err, inUse) }

func isOneOf(err error, numbers []syscall.Errno) bool {
	number, ok := errors.AsType[syscall.Errno](err)
	return ok && slices.Contains(numbers, number)
}
