package fault

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strings"
	"syscall"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

const (
	// isolateEnv is an environment variable. RunIsolated runs in two processes: the outer one starts
	// the inner one, which runs main. The outer process sets the variable to "enter:<pid of the outer
	// process>" for the inner one. The inner process sets it to "inside:<its namespace>" for itself
	// and its children.
	isolateEnv = "VIGIL_ISOLATED"
	// reportFD is the descriptor on which the inner process reports whether it is isolated.
	reportFD = 3
	// reportOK is the report of an isolated process. Any other report is the reason why it is not.
	reportOK = "isolated"
	// maxReport is the maximum length of the report, in bytes.
	maxReport = 4096
	// signalBase + n is the exit status of a process that signal n ended, as in a shell.
	signalBase = 128
)

// runIsolated implements RunIsolated.
func runIsolated(main func() int) int {
	state, value, _ := strings.Cut(os.Getenv(isolateEnv), ":")
	switch {
	case state == "enter" && value == fmt.Sprint(os.Getppid()): // this is the inner process
		return runInner(main)
	case state == "inside" && value == namespaceID(): // this is a child of the inner process
		isolationErr = nil
		return main()
	}
	var reasons []error
	for _, flags := range cloneFlags() {
		status, err := runOuter(flags)
		if err == nil {
			return status
		}
		reasons = append(reasons, err)
	}
	isolationErr = &UnsupportedError{namespacesText, errors.Join(reasons...)}
	return main()
}

// cloneFlags returns the flags of clone(2) with which this user may be able to create a network
// namespace, the best ones first.
func cloneFlags() []uintptr {
	user := uintptr(unix.CLONE_NEWUSER | unix.CLONE_NEWNET)
	if os.Geteuid() == 0 {
		return []uintptr{unix.CLONE_NEWNET, user}
	}
	return []uintptr{user}
}

// namespaceID returns the ID of this process's network namespace, or "none" after an error.
func namespaceID() string {
	ns, err := netns.GetFromPath("/proc/self/ns/net")
	if err != nil {
		return "none"
	}
	defer ns.Close()
	return ns.UniqueId()
}

// runInner runs in the inner process. It enables the loopback interface, reports the result to the outer
// process, and runs main.
func runInner(main func() int) int {
	report := os.NewFile(reportFD, "report")
	os.Setenv(isolateEnv, "inside:"+namespaceID())
	if err := loopbackUp(&netlink.Handle{}); err != nil {
		fmt.Fprint(report, err)
		report.Close()
		return 1
	}
	fmt.Fprint(report, reportOK)
	report.Close()
	isolationErr = nil
	return main()
}

// runOuter runs in the outer process. It starts the inner process in new namespaces, waits for it and
// returns its exit status. If it returns an error, main has not run.
func runOuter(flags uintptr) (status int, err error) {
	// The kernel kills the inner process when the thread that started it ends.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	r, w, err := os.Pipe()
	if err != nil {
		return 0, err
	}
	defer r.Close()
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, unix.SIGINT, unix.SIGTERM, unix.SIGQUIT, unix.SIGHUP)
	defer signal.Stop(signals)

	inner := innerCommand(flags, w)
	err = inner.Start()
	w.Close()
	if err != nil {
		return 0, fmt.Errorf("%s: %w", flagsText(flags), err)
	}
	// forwardSignals ends when the inner process has been reaped. This call waits for it.
	reaped, ended := make(chan struct{}), make(chan struct{})
	go forwardSignals(inner.Process, signals, reaped, ended)
	report, _ := io.ReadAll(io.LimitReader(r, maxReport))
	_ = inner.Wait() // ProcessState has the result
	close(reaped)
	<-ended
	// Without any report, the inner process ended before it could write one. Its exit status is then
	// the result.
	if text := string(report); text != reportOK && text != "" {
		return 0, fmt.Errorf("%s: %s", flagsText(flags), text)
	}
	return exitStatus(inner.ProcessState), nil
}

// innerCommand returns the command for the inner process.
func innerCommand(flags uintptr, report *os.File) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe")
	cmd.Args = os.Args
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=enter:%d", isolateEnv, os.Getpid()))
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.ExtraFiles = []*os.File{report}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: flags, Pdeathsig: syscall.SIGKILL}
	if flags&unix.CLONE_NEWUSER != 0 {
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Geteuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getegid(), Size: 1}}
		cmd.SysProcAttr.GidMappingsEnableSetgroups = false
	}
	return cmd
}

// flagsText describes the result of cloneFlags for errors.
func flagsText(flags uintptr) string {
	if flags&unix.CLONE_NEWUSER != 0 {
		return "user namespace"
	}
	return "network namespace as root"
}

// forwardSignals forwards signals to the inner process until it is reaped. It skips signals that the
// terminal has sent to both processes. At its end it closes ended.
func forwardSignals(inner *os.Process, signals <-chan os.Signal, reaped <-chan struct{}, ended chan<- struct{}) {
	defer close(ended)
	for {
		select {
		case s := <-signals:
			if s == unix.SIGTERM || !inForeground() {
				_ = inner.Signal(s) // fails only if the process has ended; reaped is then closed
			}
		case <-reaped:
			return
		}
	}
}

// inForeground reports whether this process is in the foreground group of its terminal. The
// terminal then sends its signals to this process and to the inner one.
func inForeground() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer tty.Close()
	group, err := unix.IoctlGetUint32(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && int(group) == unix.Getpgrp()
}

// exitStatus returns the exit status that a shell would report.
func exitStatus(state *os.ProcessState) int {
	if ws, ok := state.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		return signalBase + int(ws.Signal())
	}
	return state.ExitCode()
}
