//go:build race || 386 || s390x

package netpoll

import "syscall"

// With these functions, the race detector knows that a read comes after the write of its data. On 386 and s390x, older
// kernels lack the system calls of rawio_linux.go.
var readSocket, writeSocket = syscall.Read, syscall.Write
