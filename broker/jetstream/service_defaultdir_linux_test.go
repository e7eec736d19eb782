package jetstream

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"vigil/internal/testenv"
)

// ownMounts is the environment variable that marks a test process with its own mount namespace.
const ownMounts = "VIGIL_TEST_OWN_MOUNTS"

// runWithOwnMounts repeats the test in a process whose mounts no other process sees.
func runWithOwnMounts(t *testing.T) {
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), ownMounts+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	out, err := cmd.CombinedOutput()
	if cmd.Process == nil {
		testenv.NeedPrivilege(t, err)
	}
	if err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}

func mount(t *testing.T, source, target, fileSystem string, flags uintptr) {
	testenv.Must(t, os.MkdirAll(target, 0o700))
	testenv.Must(t, syscall.Mount(source, target, fileSystem, flags, ""))
	t.Cleanup(func() { testenv.Must(t, syscall.Unmount(target, syscall.MNT_DETACH)) })
}

func TestStoreStaysOnItsVolume(t *testing.T) {
	if os.Getenv(ownMounts) == "" {
		runWithOwnMounts(t)
		return
	}
	for name, place := range map[string]string{"at nats": "nats", "at the store": "nats/" + storeDirName, "at tmp": "."} {
		t.Run(name, func(t *testing.T) {
			asNewUser(t)
			var system syscall.Statfs_t
			testenv.Must(t, syscall.Statfs(os.TempDir(), &system))
			if system.Type == unix.TMPFS_MAGIC {
				t.Skip("UNSUPPORTED: the directory for temporary files is not on a disk")
			}
			tmp, link := filepath.Join(t.TempDir(), "with a space"), filepath.Join(t.TempDir(), "tmp")
			mount(t, t.TempDir(), filepath.Join(tmp, place), "", syscall.MS_BIND)
			testenv.Must(t, os.Symlink(tmp, link))
			t.Setenv("TMPDIR", link)
			if isNewThere := DefaultDir() == TemporaryDir(); isNewThere != (place != ".") {
				t.Errorf("a new store begins in %s", DefaultDir())
			}
			storeOrder(t, TemporaryDir(), "apples")
			wantOrderInNewContainers(t, "apples")
		})
	}
	t.Run("nats in memory is no volume", func(t *testing.T) {
		asNewUser(t)
		mount(t, "files", TemporaryDir(), "tmpfs", 0)
		if got := DefaultDir(); got != userDir() {
			t.Errorf("a new store begins in %s", got)
		}
	})
	t.Run("tmp in memory is no volume", func(t *testing.T) {
		asNewUser(t)
		mount(t, "files", os.TempDir(), "tmpfs", 0)
		storeOrder(t, TemporaryDir(), "apples")
		wantOrder(t, DefaultDir(), "apples")
		testenv.Must(t, os.RemoveAll(TemporaryDir())) // a reboot
		wantOrder(t, DefaultDir(), "apples")
	})
}

// After sudo -u, the broker can write into another user's directory only if that user has allowed it.
func TestSudoAsAnotherUserKeepsTheDirectory(t *testing.T) {
	home := asNewUser(t)
	t.Setenv("SUDO_UID", "1000")
	giveAway(t, home)
	testenv.Must(t, os.Chmod(filepath.Dir(home), 0o755))
	self := os.Geteuid()
	testenv.NeedPrivilege(t, syscall.Seteuid(self+2))
	got := DefaultDir()
	testenv.Must(t, syscall.Seteuid(self))
	if got != inHome(home) {
		t.Errorf("the default is %s", got)
	}
}
