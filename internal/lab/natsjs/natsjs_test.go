//go:build slow

package natsjs

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"vigil/internal/testenv"
)

// requireEnv makes the test fail instead of skipping it if Node is missing.
const requireEnv = "VIGIL_REQUIRE_NODE"

func TestInstall(t *testing.T) {
	testenv.NeedAll(t)
	t.Setenv("XDG_CACHE_HOME", t.TempDir()) // not used by other processes
	dir, err := Install(t.Context())
	if errors.Is(err, errors.ErrUnsupported) && os.Getenv(requireEnv) == "" {
		t.Skipf("UNSUPPORTED: %v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	again, err := Install(t.Context())
	if err != nil || again != dir {
		t.Errorf("again: %s, %v, want %s", again, err, dir)
	}
	node := exec.Command(Node, "--input-type=module", "--eval", `import {connect} from "@nats-io/transport-node"; console.log(typeof connect)`)
	node.Dir = dir
	out, err := node.CombinedOutput()
	if err != nil || string(out) != "function\n" {
		t.Errorf("%v: %s", err, out)
	}
	left, err := filepath.Glob(filepath.Join(filepath.Dir(dir), "installing-*"))
	if err != nil || len(left) > 0 {
		t.Errorf("temporary directories remain: %q, %v", left, err)
	}
}

func TestNoNode(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if _, err := Install(t.Context()); !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "needs Node 26 and npm") {
		t.Error(err)
	}
}

// If npm gets only errors from the registry, the error has its output, and no incomplete installation
// remains.
func TestNothingToFetchFrom(t *testing.T) {
	testenv.NeedAll(t)
	if _, err := exec.LookPath(Node); err != nil {
		t.Skipf("UNSUPPORTED: %v", err)
	}
	var requests atomic.Int64
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		http.Error(w, "no packages here", http.StatusNotFound)
	}))
	defer registry.Close()
	cache := t.TempDir()
	t.Setenv("XDG_CACHE_HOME", cache)
	t.Setenv("HOME", cache)
	t.Setenv("npm_config_registry", registry.URL)
	t.Setenv("npm_config_noproxy", "127.0.0.1")
	t.Setenv("npm_config_fetch_retries", "0")
	t.Setenv("npm_config_cache", filepath.Join(cache, "npm"))
	if _, err := Install(t.Context()); !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "npm ci") {
		t.Error(err)
	}
	if requests.Load() == 0 {
		t.Error("npm did not ask the registry of the test")
	}
	if left, _ := filepath.Glob(filepath.Join(cache, "*", "vigil", "*")); len(left) > 0 {
		t.Errorf("temporary directories remain: %q", left)
	}
	if left, _ := filepath.Glob(filepath.Join(cache, "vigil", "*")); len(left) > 0 {
		t.Errorf("temporary directories remain: %q", left)
	}
}
