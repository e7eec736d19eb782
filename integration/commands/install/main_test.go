//go:build slow

// Package install_test installs Vigil as users without a clone do: as a module from a git server, under the path that
// its publisher chose, and from packages.
package install_test

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	testenv.SideBySide(6)
	os.Exit(m.Run())
}

// root is the root folder of the repository.
const root = "../../.."

// shell runs commands in a directory, with additional environment variables.
type shell struct {
	dir string
	env []string
}

// run runs a command and returns its standard output.
func (s shell) run(t *testing.T, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), s.env...)
	var told bytes.Buffer
	cmd.Stderr = &told
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &told)
	}
	return string(out)
}

// write writes a file below the shell's directory.
func (s shell) write(t *testing.T, name, text string) {
	t.Helper()
	name = filepath.Join(s.dir, filepath.FromSlash(name))
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// gitConfig returns environment variables that make git use only these settings, and only servers that are folders of
// this machine.
func gitConfig(t *testing.T, settings string) []string {
	t.Helper()
	home := shell{dir: t.TempDir()}
	home.write(t, "config", `[user]
	name = Vigil
	email = vigil@localhost
[init]
	defaultBranch = main
[protocol]
	allow = never
[protocol "file"]
	allow = always
`+settings)
	return []string{"GIT_CONFIG_GLOBAL=" + filepath.Join(home.dir, "config"), "GIT_CONFIG_NOSYSTEM=1"}
}

// repository returns a git repository with the present files of this tree, tagged v0.1.0.
func repository(t *testing.T) shell {
	t.Helper()
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("UNSUPPORTED: ", err)
	}
	list := exec.Command("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	list.Dir = root
	names, err := list.Output()
	if err != nil {
		t.Skip("UNSUPPORTED: this is not a git clone: ", err)
	}
	repo := shell{t.TempDir(), gitConfig(t, "")}
	for name := range strings.SplitSeq(strings.Trim(string(names), "\x00"), "\x00") {
		text, err := os.ReadFile(filepath.Join(root, name))
		if os.IsNotExist(err) {
			continue // removed, and not committed yet
		} else if err != nil {
			t.Fatal(err)
		}
		repo.write(t, name, string(text))
	}
	repo.commit(t)
	return repo
}

// commit makes a git repository of a directory, tagged v0.1.0.
func (s shell) commit(t *testing.T) {
	t.Helper()
	s.run(t, "git", "init", "--quiet")
	s.run(t, "git", "add", "--all")
	s.run(t, "git", "commit", "--quiet", "--message", "v0.1.0")
	s.run(t, "git", "tag", "v0.1.0")
}

// served returns a shell in an empty directory. With its git settings, the repository is on a server, at an address
// that can be a module path. Modules that are in this machine's cache are copied from there into a new cache. Others
// come from the usual proxy.
func served(t *testing.T, repo shell, address string) shell {
	t.Helper()
	var known struct{ GOMODCACHE, GOPROXY string }
	if err := json.Unmarshal([]byte(shell{dir: root}.run(t, "go", "env", "-json", "GOMODCACHE", "GOPROXY")), &known); err != nil {
		t.Fatal(err)
	}
	env := gitConfig(t, "[url \"file://"+filepath.ToSlash(repo.dir)+"\"]\n\tinsteadOf = https://"+strings.TrimSuffix(address, ".git")+"\n")
	return shell{t.TempDir(), append(env,
		"GOPRIVATE="+address,
		"GOPROXY=file://"+filepath.ToSlash(filepath.Join(known.GOMODCACHE, "cache", "download"))+","+known.GOPROXY,
		"GOSUMDB=off",   // modules in the cache were already checked
		"CGO_ENABLED=0", // as for the packages, so that the build cache can be reused
		"GOMODCACHE="+t.TempDir(), "GOBIN="+t.TempDir(), "GOWORK=off",
		"GOFLAGS=-modcacherw -trimpath", // -modcacherw: the directory can be removed; -trimpath: the build cache can be reused
	)}
}
