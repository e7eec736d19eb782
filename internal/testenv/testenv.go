// Package testenv has helpers for the project's tests. They skip slow tests, run TestMain, reserve ports
// and start browsers. The build tag slow and the environment variable VIGIL_TEST select the tests that run:
//
//	go test ./...                               only the quick tests
//	go test -tags slow ./...                    also the tests of whole systems, as in CI
//	VIGIL_TEST=long go test -tags slow ./...    also tests that take many minutes
//
// VIGIL_TEST=promise selects a test during which no other program may use the machine. The message of a skipped test
// names what enables it.
package testenv

import (
	"flag"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"testing"
	"time"
)

// Patience is the timeout with which tests wait for an event that must happen. It is long enough for the
// slowest machine.
const Patience = 2 * time.Minute

// NeedHosts is for tests that simulate hosts with network namespaces. reason is the error if this machine
// cannot do this, or nil. After an error, NeedHosts skips the test. If VIGIL_REQUIRE_NAMESPACES is set, as in
// CI, the test fails.
func NeedHosts(t testing.TB, reason error) {
	t.Helper()
	need(t, "VIGIL_REQUIRE_NAMESPACES", reason)
}

// NeedPrivilege is for tests that an ordinary user may be unable to run: current kernels allow packet filters on TCP sockets
// only with CAP_NET_ADMIN, for example. reason is the error of the refused call, or nil. After an error, NeedPrivilege skips
// the test. CI runs these tests again as root, with VIGIL_REQUIRE_PRIVILEGES. Then the test fails.
func NeedPrivilege(t testing.TB, reason error) {
	t.Helper()
	need(t, "VIGIL_REQUIRE_PRIVILEGES", reason)
}

// NeedPrograms skips a test if one of these programs is not in the PATH.
func NeedPrograms(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			t.Skipf("UNSUPPORTED: %v", err)
		}
	}
}

// NeedSignals skips a test on Windows. It is for tests that freeze a process, or send it another signal.
func NeedSignals(t testing.TB) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("UNSUPPORTED: Windows has no signals that freeze or interrupt a process")
	}
}

// need skips the test if reason is not nil, or fails it if the environment variable requireEnv is set.
func need(t testing.TB, requireEnv string, reason error) {
	t.Helper()
	switch {
	case reason == nil:
	case os.Getenv(requireEnv) != "":
		t.Fatalf("%s is set, but: %v", requireEnv, reason)
	default:
		t.Skipf("UNSUPPORTED: %v", reason)
	}
}

// SideBySide sets how many parallel tests of a package run at a time. The default of go test is the number
// of CPUs. Call SideBySide in TestMain if the tests mostly wait. The flags -parallel and -fuzz take
// precedence.
func SideBySide(tests int) {
	flag.Parse()
	hasFlag := false
	flag.Visit(func(f *flag.Flag) { hasFlag = hasFlag || f.Name == "test.parallel" || f.Name == "test.fuzz" })
	if hasFlag {
		return
	}
	if err := flag.Set("test.parallel", strconv.Itoa(tests)); err != nil {
		panic(err)
	}
}
