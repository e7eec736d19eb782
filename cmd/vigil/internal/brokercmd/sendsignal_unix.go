//go:build unix

package brokercmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"vigil/internal/cli"
)

// namedSignals are the signals of --signal, with nats-server's names.
var namedSignals = map[string]syscall.Signal{
	"reload": syscall.SIGHUP, "reopen": syscall.SIGUSR1, "ldm": syscall.SIGUSR2,
	"quit": syscall.SIGINT, "term": syscall.SIGTERM, "stop": syscall.SIGKILL,
}

// sendSignal sends a signal to a running broker. request is the value of --signal.
func sendSignal(request string) error {
	name, target, hasTarget := strings.Cut(request, "=")
	signal, ok := namedSignals[name]
	if !ok {
		return cli.Usagef("--signal %q: want reload, reopen, ldm, quit, term or stop", name)
	}
	if text, err := os.ReadFile(target); hasTarget && err == nil {
		target = strings.TrimSpace(string(text))
	}
	pid, err := strconv.Atoi(target)
	switch {
	case !hasTarget:
		if pid, err = findBroker(); err != nil {
			return err
		}
	case err != nil || pid < 1:
		return cli.Usagef("--signal %s: want the process ID of a broker, or its pid file", request)
	}
	if err := syscall.Kill(pid, signal); err != nil {
		return fmt.Errorf("--signal %s: process %d: %w", name, pid, err)
	}
	return nil
}

// findBroker returns the process ID of the only other broker that runs this program.
func findBroker() (int, error) {
	const remedy = "name it with --signal SIGNAL=PID"
	lines, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil || len(lines) == 0 {
		return 0, cli.Usagef("--signal: the running broker is not known on this system; %s", remedy)
	}
	var found []int
	for _, line := range lines {
		text, _ := os.ReadFile(line) // fails if the process has just ended
		args := strings.Split(string(text), "\x00")
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(line)))
		isBroker := len(args) > 1 && filepath.Base(args[0]) == filepath.Base(os.Args[0]) && args[1] == "broker"
		if isBroker && pid != os.Getpid() {
			found = append(found, pid)
		}
	}
	switch len(found) {
	case 0:
		return 0, fmt.Errorf("--signal: no broker is running")
	case 1:
		return found[0], nil
	}
	return 0, cli.Usagef("--signal: several brokers are running, with the process IDs %v; %s", found, remedy)
}
