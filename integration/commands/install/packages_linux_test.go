//go:build slow

package install_test

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"vigil/internal/testenv"
)

// The packages, which one command builds, can be installed and work.
func TestPackages(t *testing.T) {
	testenv.NeedLong(t) // it compiles everything again
	repo := repository(t)
	repo.run(t, "go", "run", "-C", "packaging", ".", "--target", "linux/"+runtime.GOARCH)
	static := shell{repo.dir, []string{"CGO_ENABLED=0"}}
	static.run(t, "go", "build", "-trimpath", "-o", "bin/", "github.com/nats-io/nats-server/v2", "./integration/commands/install/testdata/trusts")
	t.Parallel() // only now, so that the other tests find the dependencies in the build cache
	dist := shell{dir: filepath.Join(repo.dir, "dist")}
	t.Run("checksums", func(t *testing.T) {
		if got := dist.run(t, "sha256sum", "--check", "SHA256SUMS"); strings.Count(got, ": OK\n") != 4 {
			t.Errorf("want an archive, a .deb, an .rpm and a list of components:\n%s", got)
		}
	})
	t.Run("no Go packages", func(t *testing.T) {
		if got := repo.run(t, "go", "list", "./..."); strings.Contains(got, "/dist/") {
			t.Errorf("go test ./... would compile the copies in dist:\n%s", got)
		}
	})
	t.Run("components", func(t *testing.T) { checkComponents(t, dist) })
	t.Run("archive", func(t *testing.T) { t.Parallel(); checkArchive(t, dist) })
	t.Run("service", func(t *testing.T) { t.Parallel(); checkService(t, repo) })
	t.Run("image", func(t *testing.T) { t.Parallel(); checkImage(t, repo) })
	t.Run("proxy service", func(t *testing.T) { t.Parallel(); checkProxyService(t, repo) })
	t.Run("proxy image", func(t *testing.T) { t.Parallel(); checkProxyImage(t, repo) })
	t.Run("power loss", func(t *testing.T) { checkPowerLoss(t, repo) }) // not parallel: the proxy has its default of 2 s
	t.Run("rpm", func(t *testing.T) { checkRPM(t, dist) })
}

// one returns the only file that matches the pattern.
func (s shell) one(t *testing.T, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(s.dir, pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("%s: %d files, want 1 (%v)", pattern, len(found), err)
	}
	return found[0]
}

func checkComponents(t *testing.T, dist shell) {
	text, err := os.ReadFile(dist.one(t, "vigil_0.1.0_linux_*.cdx.json"))
	if err != nil {
		t.Fatal(err)
	}
	var list struct {
		BOMFormat  string
		Metadata   struct{ Component struct{ Version string } }
		Components []struct{ Name, Version, PURL string }
	}
	if err := json.Unmarshal(text, &list); err != nil {
		t.Fatal(err)
	}
	named := false
	for _, c := range list.Components {
		named = named || c.Name == "github.com/spf13/cobra" && c.PURL == "pkg:golang/github.com/spf13/cobra@"+c.Version
	}
	if list.BOMFormat != "CycloneDX" || list.Metadata.Component.Version != "0.1.0" || !named {
		t.Errorf("the list of components is\n%s", text)
	}
}

// The programs in the archive work in an empty directory, without Go.
func checkArchive(t *testing.T, dist shell) {
	there := shell{t.TempDir(), []string{"PATH=/nowhere"}}
	shell{dir: there.dir}.run(t, "tar", "-xzf", dist.one(t, "vigil_0.1.0_linux_*.tar.gz"))
	for _, name := range []string{"vigil", "vigil-lab"} {
		if got := there.run(t, there.one(t, "*/"+name), "--version"); got != name+" version v0.1.0\n" {
			t.Errorf("%s --version says %q", name, got)
		}
		there.one(t, "*/man/"+name+".1")
		there.one(t, "*/completions/"+name+".ps1")
	}
	there.one(t, "*/docs/reference/broker.md")
	there.one(t, "*/examples/compose.yaml")
	empty := t.TempDir()
	cmd := exec.CommandContext(t.Context(), there.one(t, "*/vigil-lab"), "--json", "--outage", "3s")
	cmd.Dir, cmd.Env = empty, []string{"PATH=/nowhere"}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if status := cmd.ProcessState.ExitCode(); status != 0 && (status != 1 || !lateDetection.Match(stderr.Bytes())) {
		t.Fatalf("%v, standard error: %s", err, &stderr)
	}
	if lines := strings.Count(string(out), `"run_id"`); lines != 12 {
		t.Errorf("the incident has %d results, want 7 clients at nats-server and 5 at Vigil's broker:\n%s%s", lines, out, &stderr)
	}
	if left, err := os.ReadDir(empty); err != nil || len(left) > 0 {
		t.Errorf("the lab left %v in its directory (%v)", left, err)
	}
}

// lateDetection matches the lab's error if Vigil's subscriber needed more than 2 s. Only integration/detection/twoseconds checks
// that time.
var lateDetection = regexp.MustCompile(`^vigil-lab: .*vigil's subscriber on \S+: detected .*\n$`)

func checkRPM(t *testing.T, dist shell) {
	if _, err := exec.LookPath("rpm"); err != nil {
		t.Skip("UNSUPPORTED: ", err)
	}
	files := dist.run(t, "rpm", "--query", "--list", "--package", dist.one(t, "vigil-0.1.0-*.rpm"))
	for _, want := range []string{"/usr/bin/vigil\n", "/usr/bin/vigil-lab\n", "/usr/lib/systemd/system/vigil.service\n",
		"/usr/lib/systemd/system/vigil-proxy.service\n", "/etc/default/vigil-proxy\n", "/usr/share/man/man1/vigil.1\n",
		"/usr/share/doc/vigil/CHANGELOG.md\n", "/usr/share/doc/vigil/docs/go.md\n"} {
		if !strings.Contains(files, want) {
			t.Errorf("it lacks %s:\n%s", want, files)
		}
	}
}
