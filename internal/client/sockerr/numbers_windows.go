package sockerr

import "syscall"

// From winsock2.h.
var (
	reset       = []syscall.Errno{syscall.WSAECONNRESET, syscall.WSAECONNABORTED, 10058 /* WSAESHUTDOWN */}
	refused     = []syscall.Errno{10061 /* WSAECONNREFUSED */}
	unreachable = []syscall.Errno{10065 /* WSAEHOSTUNREACH */}
	inUse       = []syscall.Errno{10048 /* WSAEADDRINUSE */}
)
