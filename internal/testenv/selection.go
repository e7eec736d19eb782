package testenv

import (
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

// Env is the environment variable that selects tests beyond those of the tag slow.
const Env = "VIGIL_TEST"

// The values of Env.
const (
	all     = "all" // adds nothing to the tag
	long    = "long"
	promise = "promise"
)

// isSlow is read from the program, and is no constant. So the tag recompiles only the packages that have files with it.
var isSlow = hasBuildTag("slow")

func hasBuildTag(tag string) bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool {
		return s.Key == "-tags" && slices.Contains(strings.Split(s.Value, ","), tag)
	})
}

func init() { selection() }

// selection returns the value of Env, and exits if that cannot take effect. A typing error or a missing tag would
// otherwise silently skip half of the tests.
func selection() string {
	value := os.Getenv(Env)
	if err := checkSelection(value, isSlow); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	return value
}

func checkSelection(value string, isSlow bool) error {
	switch {
	case !slices.Contains([]string{"", all, long, promise}, value):
		return fmt.Errorf("%s=%s: want %s or %s, or nothing", Env, value, long, promise)
	case value == "" || isSlow:
		return nil
	case value == all:
		return fmt.Errorf("%s=%s selects no tests; run 'go test -tags slow ./...'", Env, value)
	}
	return fmt.Errorf("%[1]s=%[2]s needs a build tag; run '%[1]s=%[2]s go test -tags slow ./...'", Env, value)
}

// All reports whether slow tests and measurements run, too: the program was built with the tag slow.
func All() bool { return Long() || isSlow } // Long reads Env, so that go test's cache depends on it

// Long reports whether tests may take many minutes.
func Long() bool { return selection() == long }

// Pick returns the argument for the present selection of tests: quick by default, all with the tag slow, and long for
// VIGIL_TEST=long. A test can use it for its number of rounds, for example.
func Pick[T any](quick, all, long T) T {
	switch {
	case Long():
		return long
	case All():
		return all
	}
	return quick
}

// NeedAll skips a slow test or a measurement, unless All is true. A skipped test is still compiled and linked, so put a
// test that needs nats-server or another program into a file with the tag.
func NeedAll(t testing.TB) {
	t.Helper()
	if !All() {
		t.Skip("SKIP: slow or a measurement; run it with -tags slow")
	}
}

// NeedLong skips a test unless Long is true. It is for tests that take many minutes, and for measurements
// that need an idle machine.
func NeedLong(t testing.TB) {
	t.Helper()
	if !Long() {
		t.Skipf("SKIP: takes long or needs an idle machine; run it with %s=%s and -tags slow", Env, long)
	}
}

// NeedAlone skips a test unless VIGIL_TEST=promise. It is for tests that fail if another program uses the
// CPUs at the same time.
func NeedAlone(t testing.TB) {
	t.Helper()
	if selection() != promise {
		t.Skipf("SKIP: needs the machine for itself; run it with %s=%s and -tags slow", Env, promise)
	}
}
