// Package testenv has helpers for the project's tests. They skip slow tests, run TestMain, reserve ports
// and start browsers. The environment variable VIGIL_TEST selects the tests that run:
//
//	go test ./...                    only the quick tests, under two minutes
//	VIGIL_TEST=all go test ./...     also slow tests and measurements, as in CI
//	VIGIL_TEST=long go test ./...    also tests that take many minutes
//
//	VIGIL_TEST=promise go test ./integration/promise    a test during which no other program may use the machine
//
// The message of a skipped test names the variable that enables it.
package testenv

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"
)

// Patience is the timeout with which tests wait for an event that must happen. It is long enough for the
// slowest machine.
const Patience = 2 * time.Minute

// Env is the environment variable that selects the tests.
const Env = "VIGIL_TEST"

// The values of Env. If it is not set, only quick tests run.
const (
	all     = "all"
	long    = "long"
	promise = "promise"
)

// All reports whether slow tests and measurements run, too.
func All() bool { return selection() == all || Long() }

// Long reports whether tests may take many minutes.
func Long() bool { return selection() == long }

// Pick returns the argument for the present selection of tests: quick if VIGIL_TEST is not set, all for
// VIGIL_TEST=all, and long for VIGIL_TEST=long. A test can use it for its number of rounds, for example.
func Pick[T any](quick, all, long T) T {
	switch {
	case Long():
		return long
	case All():
		return all
	}
	return quick
}

// NeedAll skips a slow test or a measurement, unless All is true.
func NeedAll(t testing.TB) {
	t.Helper()
	if !All() {
		t.Skipf("SKIP: slow or a measurement; run it with %s=%s", Env, all)
	}
}

// NeedLong skips a test unless Long is true. It is for tests that take many minutes, and for measurements
// that need an idle machine.
func NeedLong(t testing.TB) {
	t.Helper()
	if !Long() {
		t.Skipf("SKIP: takes long or needs an idle machine; run it with %s=%s", Env, long)
	}
}

// NeedAlone skips a test unless VIGIL_TEST=promise. It is for tests that fail if another program uses the
// CPUs at the same time.
func NeedAlone(t testing.TB) {
	t.Helper()
	if selection() != promise {
		t.Skipf("SKIP: needs the machine for itself; run it with %s=%s", Env, promise)
	}
}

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

// selection returns the value of VIGIL_TEST. It panics for an unknown value. Without this, a typing error
// would silently skip half of the tests.
func selection() string {
	switch value := os.Getenv(Env); value {
	case "", all, long, promise:
		return value
	default:
		panic(fmt.Sprintf("%s=%s: want %s, %s or %s, or nothing", Env, value, all, long, promise))
	}
}
