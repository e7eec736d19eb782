//go:build unix

package jetstream

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"vigil/broker"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

// asNewUser gives the test its own home, and its own directory for temporary files.
func asNewUser(t *testing.T) (home string) {
	home, tmp := t.TempDir(), t.TempDir()
	for name, value := range map[string]string{"HOME": home, "TMPDIR": tmp, "XDG_DATA_HOME": "", "LocalAppData": "", "VIGIL_STORE_DIR": ""} {
		t.Setenv(name, value)
	}
	return home
}

// storeOrder stores a message in a new stream S, and stops the broker.
func storeOrder(t *testing.T, dir, text string) {
	b := start(t, dir)
	nc := streamtest.Connect(t, b.URL())
	mustAsk(t, nc, `$JS.API.STREAM.CREATE.S {"name":"S","subjects":["s"]}`)
	mustAsk(t, nc, "s "+text)
	nc.Close()
	stop(t, b)
}

// wantOrder starts a broker, and checks the message of storeOrder.
func wantOrder(t *testing.T, dir, want string) {
	t.Helper()
	b := start(t, dir)
	nc := streamtest.Connect(t, b.URL())
	js, err := nc.JetStream()
	testenv.Must(t, err)
	if m, err := js.GetMsg("S", 1); err != nil || string(m.Data) != want {
		t.Errorf("a broker in %s has %v, %v; want %q", dir, m, err, want)
	}
	nc.Close()
	stop(t, b)
}

func startError(t *testing.T, dir string) string {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort, Participants: []broker.Participant{New(Config{Dir: dir})}})
	if err == nil {
		stop(t, b)
		t.Fatalf("a broker has started in %s", dir)
	}
	return err.Error()
}

func TestDefaultDir(t *testing.T) {
	inHome := filepath.Join(asNewUser(t), ".local/share/vigil")
	for _, c := range []struct{ data, variable, want string }{
		{"", "", inHome},
		{"relative", "", inHome},
		{"/data", "", "/data/vigil"},
		{"/data", "/var/lib/vigil", "/var/lib/vigil"},
	} {
		t.Setenv("XDG_DATA_HOME", c.data)
		t.Setenv("VIGIL_STORE_DIR", c.variable)
		if got := DefaultDir(); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestTestsHaveNoDefaultStore(t *testing.T) {
	if DefaultDir() == userDir() {
		t.Fatal("a test without a store_dir would open the user's store")
	}
	if text := startError(t, DefaultDir()); !strings.Contains(text, os.DevNull) {
		t.Error(text)
	}
}

func TestEarlierStoreMoves(t *testing.T) {
	asNewUser(t)
	storeOrder(t, TemporaryDir(), "apples")
	wantOrder(t, DefaultDir(), "apples")
	wantOrder(t, TemporaryDir(), "apples")        // through the link
	testenv.Must(t, os.RemoveAll(TemporaryDir())) // a reboot
	wantOrder(t, DefaultDir(), "apples")
}

func TestCopyOfAnInterruptedMoveIsRemoved(t *testing.T) {
	asNewUser(t)
	storeOrder(t, DefaultDir(), "apples")
	unused := filepath.Join(TemporaryDir(), storeDirName+".moved")
	testenv.Must(t, os.MkdirAll(filepath.Join(unused, "streams"), 0o700))
	wantOrder(t, DefaultDir(), "apples")
	if exists(unused) {
		t.Error("the old copy is still there, so a secure deletion would miss it")
	}
}

func TestEarlierStoreStays(t *testing.T) {
	wantUnmoved := func(t *testing.T) {
		if !isOwnDir(filepath.Join(TemporaryDir(), storeDirName)) {
			t.Error("the earlier store has moved")
		}
	}
	t.Run("another directory is named", func(t *testing.T) {
		home := asNewUser(t)
		storeOrder(t, TemporaryDir(), "apples")
		t.Setenv("VIGIL_STORE_DIR", home)
		storeOrder(t, DefaultDir(), "pears")
		wantUnmoved(t)
	})
	t.Run("both stores exist", func(t *testing.T) {
		asNewUser(t)
		storeOrder(t, DefaultDir(), "pears")
		storeOrder(t, TemporaryDir(), "apples")
		wantOrder(t, DefaultDir(), "pears")
		wantOrder(t, TemporaryDir(), "apples")
	})
	t.Run("a broker uses it", func(t *testing.T) {
		asNewUser(t)
		start(t, TemporaryDir())
		if text := startError(t, DefaultDir()); !strings.Contains(text, "another broker") {
			t.Error(text)
		}
		wantUnmoved(t)
	})
	t.Run("the move fails", func(t *testing.T) {
		testenv.Must(t, os.WriteFile(filepath.Join(asNewUser(t), ".local"), nil, 0o600))
		storeOrder(t, TemporaryDir(), "apples")
		wantOrder(t, DefaultDir(), "apples")
		wantUnmoved(t)
	})
}

func TestNewStoreNeverBeginsInTemporaryDir(t *testing.T) {
	testenv.Must(t, os.WriteFile(filepath.Join(asNewUser(t), ".local"), nil, 0o600))
	if text := startError(t, DefaultDir()); !strings.Contains(text, "set store_dir or VIGIL_STORE_DIR") {
		t.Errorf("the error does not name the remedy: %s", text)
	}
}

// wantOrderInNewContainers starts two brokers, each with a new home.
func wantOrderInNewContainers(t *testing.T, want string) {
	t.Helper()
	for range 2 {
		t.Setenv("HOME", t.TempDir())
		wantOrder(t, DefaultDir(), want)
	}
}

func TestStoreStaysAtItsLink(t *testing.T) {
	for _, name := range []string{".", storeDirName} {
		asNewUser(t)
		link := filepath.Join(TemporaryDir(), name)
		testenv.Must(t, os.MkdirAll(filepath.Dir(link), 0o700))
		testenv.Must(t, os.Symlink(t.TempDir(), link))
		storeOrder(t, TemporaryDir(), "apples")
		wantOrderInNewContainers(t, "apples")
	}
}

func TestLinkToADirectoryNamedVigilCounts(t *testing.T) {
	asNewUser(t)
	dir := filepath.Join(t.TempDir(), userDirName)
	storeOrder(t, dir, "apples")
	testenv.Must(t, os.Mkdir(TemporaryDir(), 0o700))
	testenv.Must(t, os.Symlink(filepath.Join(dir, storeDirName), filepath.Join(TemporaryDir(), storeDirName)))
	wantOrderInNewContainers(t, "apples")
}

func TestBrokenLinkNamesTheRemedy(t *testing.T) {
	asNewUser(t)
	testenv.Must(t, os.Symlink(filepath.Join(t.TempDir(), "gone"), TemporaryDir()))
	if text := startError(t, DefaultDir()); !strings.Contains(text, "set store_dir or VIGIL_STORE_DIR") {
		t.Errorf("the error does not name the remedy: %s", text)
	}
}

func TestMovedStoreIsGoneWithItsHome(t *testing.T) {
	home := asNewUser(t)
	storeOrder(t, TemporaryDir(), "apples")
	wantOrder(t, DefaultDir(), "apples")
	testenv.Must(t, os.RemoveAll(filepath.Join(home, ".local")))
	t.Setenv("HOME", t.TempDir())
	turnIntoVolume(t)
	storeOrder(t, TemporaryDir(), "pears")
	wantOrder(t, TemporaryDir(), "pears")
}

func TestLaterLinkHidesNoStore(t *testing.T) {
	asNewUser(t)
	storeOrder(t, DefaultDir(), "apples")
	testenv.Must(t, os.Symlink(t.TempDir(), TemporaryDir()))
	wantOrder(t, DefaultDir(), "apples")
}

func TestLinkOfAnotherUserIsIgnored(t *testing.T) {
	asNewUser(t)
	testenv.Must(t, os.Symlink(t.TempDir(), TemporaryDir()))
	giveAway(t, TemporaryDir())
	if got := DefaultDir(); got != userDir() {
		t.Errorf("the default is %s", got)
	}
}

func TestMovedStoreIsGone(t *testing.T) {
	home := asNewUser(t)
	storeOrder(t, TemporaryDir(), "apples")
	wantOrder(t, DefaultDir(), "apples")
	testenv.Must(t, os.RemoveAll(filepath.Join(home, ".local")))
	if got := DefaultDir(); got != userDir() {
		t.Errorf("the link of the move makes %s the default", got)
	}
	turnIntoVolume(t)
	storeOrder(t, TemporaryDir(), "pears")
	wantOrder(t, TemporaryDir(), "pears")
}

// turnIntoVolume makes TemporaryDir a link to its content, which counts as a volume does.
func turnIntoVolume(t *testing.T) {
	volume := filepath.Join(t.TempDir(), "volume")
	testenv.Must(t, os.Rename(TemporaryDir(), volume))
	testenv.Must(t, os.Symlink(volume, TemporaryDir()))
}

func TestMovedStoreWaitsForItsHome(t *testing.T) {
	home := asNewUser(t)
	storeOrder(t, TemporaryDir(), "apples")
	wantOrder(t, DefaultDir(), "apples")
	testenv.Must(t, os.Rename(filepath.Join(home, ".local"), filepath.Join(home, "unmounted")))
	startError(t, TemporaryDir())
	testenv.Must(t, os.Rename(filepath.Join(home, "unmounted"), filepath.Join(home, ".local")))
	wantOrder(t, TemporaryDir(), "apples")
}

func TestLinkOnAVolumeWaitsForItsHome(t *testing.T) {
	if os.Geteuid() <= 0 {
		t.Skip("UNSUPPORTED: the mode of a directory stops neither root nor Windows")
	}
	for _, place := range []string{".local", ".local/share/vigil"} {
		mountPoint := filepath.Join(asNewUser(t), place)
		storeOrder(t, TemporaryDir(), "apples")
		wantOrder(t, DefaultDir(), "apples")
		turnIntoVolume(t)
		testenv.Must(t, os.Rename(mountPoint, mountPoint+".unmounted"))
		testenv.Must(t, os.Mkdir(mountPoint, 0o500))
		if text := startError(t, DefaultDir()); !strings.Contains(text, "mount it") {
			t.Errorf("%s: the error does not name the remedy: %s", place, text)
		}
		testenv.Must(t, os.Remove(mountPoint))
		testenv.Must(t, os.Rename(mountPoint+".unmounted", mountPoint))
		wantOrder(t, DefaultDir(), "apples")
	}
}

func TestLinkToAnUnmountedDiskStays(t *testing.T) {
	asNewUser(t)
	link := filepath.Join(TemporaryDir(), storeDirName)
	testenv.Must(t, os.Mkdir(TemporaryDir(), 0o700))
	testenv.Must(t, os.Symlink(filepath.Join(t.TempDir(), "disk", "streams"), link))
	startError(t, DefaultDir())
	if _, err := os.Readlink(link); err != nil {
		t.Error(err)
	}
}

// giveAway makes another user the owner of a file.
func giveAway(t *testing.T, path string) {
	t.Helper()
	testenv.NeedPrivilege(t, os.Lchown(path, os.Geteuid()+1, -1))
}

// The test starts no broker in the directory that is chosen instead, because that is in the real home of root.
func TestSudoLeavesTheUsersDirectories(t *testing.T) {
	for variable, dirName := range map[string]string{"HOME": ".local/share/vigil", "XDG_DATA_HOME": "vigil"} {
		asNewUser(t)
		users := t.TempDir()
		dir := filepath.Join(users, dirName)
		t.Setenv(variable, users)
		wantUsed := func(when string, want bool) {
			t.Helper()
			if got := DefaultDir(); (got == dir) != want {
				t.Errorf("%s, %s: the default is %s", variable, when, got)
			}
		}
		giveAway(t, users)
		t.Setenv("SUDO_UID", "")
		wantUsed("without sudo", true)
		t.Setenv("SUDO_UID", "1000")
		wantUsed("without a store", false)
		storeOrder(t, dir, "apples")
		giveAway(t, dir)
		wantUsed("with a store of root", true)
		giveAway(t, filepath.Join(dir, storeDirName))
		wantUsed("with a store of the user", false)
	}
}
