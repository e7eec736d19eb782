package errno

import "syscall"

// Windows has these numbers for the errors of sockets (winsock2.h). No other system uses them, so they need no build tag.
// The constants of package syscall count on Windows, too, because simulated networks return them.
const (
	wsaEMFILE        syscall.Errno = 10024
	wsaEMSGSIZE      syscall.Errno = 10040
	wsaEAFNOSUPPORT  syscall.Errno = 10047
	wsaEADDRINUSE    syscall.Errno = 10048
	wsaEADDRNOTAVAIL syscall.Errno = 10049
	wsaENETDOWN      syscall.Errno = 10050
	wsaENETUNREACH   syscall.Errno = 10051
	wsaENETRESET     syscall.Errno = 10052
	wsaECONNABORTED  syscall.Errno = 10053
	wsaECONNRESET    syscall.Errno = 10054
	wsaENOBUFS       syscall.Errno = 10055
	wsaESHUTDOWN     syscall.Errno = 10058
	wsaECONNREFUSED  syscall.Errno = 10061
	wsaEHOSTDOWN     syscall.Errno = 10064
	wsaEHOSTUNREACH  syscall.Errno = 10065
)

// IsReset reports whether the peer, or its machine, closed the connection abruptly.
func IsReset(err error) bool {
	return isOneOf(err, syscall.ECONNRESET, syscall.EPIPE, syscall.ECONNABORTED, wsaECONNRESET, wsaESHUTDOWN, wsaECONNABORTED)
}

// IsRefused reports whether no program listens at an address.
func IsRefused(err error) bool { return isOneOf(err, syscall.ECONNREFUSED, wsaECONNREFUSED) }

// IsUnreachable reports whether this machine or a router reported that there is no host at an address.
func IsUnreachable(err error) bool { return isOneOf(err, syscall.EHOSTUNREACH, wsaEHOSTUNREACH) }

// IsNoRoute reports whether a dial has found no route, or this machine has no address of that IP version.
func IsNoRoute(err error) bool {
	return IsUnreachable(err) ||
		isOneOf(err, syscall.ENETUNREACH, syscall.EADDRNOTAVAIL, syscall.EAFNOSUPPORT, wsaENETUNREACH, wsaEADDRNOTAVAIL, wsaEAFNOSUPPORT)
}

// IsInUse reports whether another socket has a local address.
func IsInUse(err error) bool { return isOneOf(err, syscall.EADDRINUSE, wsaEADDRINUSE) }

// IsTemporaryAccept reports whether a listener still works after Accept has returned err: no descriptor was free, or
// the client had already disconnected.
func IsTemporaryAccept(err error) bool {
	return isOneOf(err, syscall.EMFILE, syscall.ENFILE, syscall.ECONNABORTED, wsaEMFILE, wsaECONNABORTED)
}

// IsTemporaryUDP reports whether a UDP socket still works after a read has returned err: an ICMP message about a sent
// datagram has arrived, or the network or a buffer is not available for a moment. Windows also reports a datagram that
// is too long.
func IsTemporaryUDP(err error) bool {
	return isOneOf(err,
		syscall.ECONNREFUSED, syscall.EHOSTUNREACH, syscall.ENETUNREACH, syscall.EHOSTDOWN, syscall.ENETDOWN, syscall.ENOBUFS,
		wsaECONNREFUSED, wsaEHOSTUNREACH, wsaENETUNREACH, wsaEHOSTDOWN, wsaENETDOWN, wsaENOBUFS,
		wsaECONNRESET, wsaENETRESET, wsaEMSGSIZE)
}
