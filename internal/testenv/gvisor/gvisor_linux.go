package gvisor

import (
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Imitate makes the kernel behave like gVisor for this process: TCP_INFO has only zeros, and the socket
// options SO_MEMINFO and TCP_NOTSENT_LOWAT do not exist. It cannot be undone, and child processes inherit
// it.
func Imitate() error {
	filter := seccompFilter([]sockoptRule{
		{unix.SYS_GETSOCKOPT, unix.IPPROTO_TCP, unix.TCP_INFO, 0},
		{unix.SYS_GETSOCKOPT, unix.SOL_SOCKET, unix.SO_MEMINFO, unix.ENOPROTOOPT},
		{unix.SYS_SETSOCKOPT, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unix.ENOPROTOOPT},
	})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	runtime.LockOSThread() // both calls must come from one thread
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return os.NewSyscallError("prctl", err)
	}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return os.NewSyscallError("seccomp", errno)
	}
	return nil
}

// sockoptRule replaces the system call for one socket option: the call returns errno and does
// nothing else.
type sockoptRule struct {
	call, level, option uint32
	errno               unix.Errno
}

// seccompFilter returns a classic BPF program for the rules. The kernel runs it before each system call,
// with the call's number and arguments (struct seccomp_data, see seccomp(2)). The program compares only
// the low 32 bits of the arguments, which is enough here.
func seccompFilter(rules []sockoptRule) (program []unix.SockFilter) {
	const call, level, option = 0, 24, 32 // offsets of nr, args[1] and args[2] in seccomp_data
	load := func(offset uint32) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset}
	}
	// skipUnless skips the next instructions if the loaded value is another one.
	skipUnless := func(value uint32, skip uint8) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: value, Jf: skip}
	}
	result := func(value uint32) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: value}
	}
	for _, r := range rules {
		program = append(program,
			load(call), skipUnless(r.call, 5), load(level), skipUnless(r.level, 3), load(option), skipUnless(r.option, 1),
			result(unix.SECCOMP_RET_ERRNO|uint32(r.errno)))
	}
	return append(program, result(unix.SECCOMP_RET_ALLOW))
}
