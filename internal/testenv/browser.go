package testenv

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"time"
)

// browserEnv is an environment variable. If it is set, Browser fails tests in place of skipping them.
const browserEnv = "VIGIL_REQUIRE_CHROMIUM"

// Browser returns the command that opens a page in Chromium, without a visible window. If Chromium is not
// installed, the test is skipped. If VIGIL_REQUIRE_CHROMIUM is set, as in CI, the test fails.
func Browser(ctx context.Context, t testing.TB, page string, flags ...string) *exec.Cmd {
	t.Helper()
	chromium, err := exec.LookPath("chromium")
	switch {
	case err == nil:
	case os.Getenv(browserEnv) != "":
		t.Fatalf("%s is set, but: %v", browserEnv, err)
	default:
		t.Skip("SKIP: ", err)
	}
	flags = append(flags, "--headless", "--disable-gpu", "--user-data-dir="+profile(t),
		// With these flags, the browser connects only to the test's server, and to no other host.
		"--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync")
	if os.Geteuid() == 0 {
		flags = append(flags, "--no-sandbox") // as root, Chromium starts only with this flag
	}
	return exec.CommandContext(ctx, chromium, append(flags, page)...)
}

// profile returns a temporary directory for the browser's data. It is removed at the end of the test. Child
// processes of the browser still write to it for a moment after the browser has ended, so profile tries to
// remove it for up to a minute.
func profile(t testing.TB) string {
	dir, err := os.MkdirTemp("", "vigil-browser-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for until := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
			err := os.RemoveAll(dir)
			if err == nil {
				return
			}
			if time.Now().After(until) {
				t.Errorf("cannot remove the browser's directory: %v", err)
				return
			}
		}
	})
	return dir
}
