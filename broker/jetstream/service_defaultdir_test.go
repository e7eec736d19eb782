//go:build unix

package jetstream

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"vigil/broker"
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
	nc := connect(t, b.URL())
	mustAsk(t, nc, `$JS.API.STREAM.CREATE.S {"name":"S","subjects":["s"]}`)
	mustAsk(t, nc, "s "+text)
	nc.Close()
	stop(t, b)
}

// wantOrder starts a broker, and checks the message of storeOrder.
func wantOrder(t *testing.T, dir, want string) {
	t.Helper()
	b := start(t, dir)
	nc := connect(t, b.URL())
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
