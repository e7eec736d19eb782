//go:build race

package broker

import "syscall"

// With these functions, the race detector knows that a read comes after the write of its data.
var readSocket, writeSocket = syscall.Read, syscall.Write
