package wake

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"vigil/internal/testenv"
)

func contentOf(t *testing.T, path string) string {
	t.Helper()
	return string(testenv.MustGet[[]byte](t)(os.ReadFile(path)))
}

func TestPrepareChecksTheFile(t *testing.T) {
	t.Chdir(t.TempDir())
	files := map[string]string{"empty": "", "other": "port: 4222\n", "newer": "vigil wake 12\n", "utf16": "\xff\xfev\x00"}
	files["image"] = "\x00\x00data"
	for name, text := range files {
		testenv.Must(t, os.WriteFile(name, []byte(text), 0o600))
	}
	testenv.Must(t, os.Symlink("empty", "link"))
	testenv.Must(t, syscall.Mkfifo("pipe", 0o600))
	wantErrors := map[string]string{
		"empty": "", "absent": "", "absent/file": "create the directory", "other/file": "not a directory",
		"other": "first line", "newer": "first line", "utf16": "UTF-8", "image": "first line",
		"link": "regular file", "pipe": "regular file", ".": "regular file",
	}
	if os.Geteuid() != 0 {
		testenv.Must(t, os.WriteFile("unreadable", nil, 0))
		wantErrors["unreadable"] = "permission denied"
	}
	for path, want := range wantErrors {
		w, err := Prepare(path, port, slog.Default())
		switch {
		case err == nil && want == "":
			w.Close()
		case err == nil, want == "", !strings.Contains(err.Error(), want), !strings.Contains(err.Error(), path):
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
	for name, want := range files {
		if got := contentOf(t, name); got != want {
			t.Errorf("%s has changed to %q", name, got)
		}
	}
	if _, err := Prepare("empty", -1, slog.Default()); err == nil {
		t.Error("a random port is accepted")
	}
}

func TestFileOfZeros(t *testing.T) {
	path := filepath.Join(t.TempDir(), "clients")
	testenv.Must(t, os.WriteFile(path, make([]byte, 4096), 0o600))
	w := &world{t: t}
	waker := testenv.MustGet[*Waker](t)(Prepare(path, port, slog.New(slog.NewTextHandler(&w.log, nil))))
	waker.Start(w)
	waker.Close()
	w.wantOneLine("only zero bytes")
	if got := contentOf(t, path); got != header+"\n" {
		t.Errorf("the file has %q", got)
	}
}

// The new content is on disk before the rename, and the rename before replaceFile returns.
func TestReplaceFileSyncs(t *testing.T) {
	t.Chdir(t.TempDir())
	testenv.Must(t, os.WriteFile("file", []byte("old"), 0o644))
	testenv.Must(t, os.WriteFile("file.new", []byte("left by a crash"), 0o644))
	var syncs []string
	testenv.Must(t, replaceFile("file", []byte("new"), func(f *os.File) error {
		temp, _ := os.ReadFile("file.new") // absent after the rename
		syncs = append(syncs, f.Name()+": "+contentOf(t, "file")+", "+string(temp))
		return nil
	}))
	if want := []string{"file.new: old, new", ".: new, "}; !slices.Equal(syncs, want) {
		t.Errorf("syncs %q, want %q", syncs, want)
	}
	if mode := testenv.MustGet[os.FileInfo](t)(os.Stat("file")).Mode(); mode != 0o600 {
		t.Errorf("mode %v", mode)
	}

	err := replaceFile("file", []byte("lost"), func(*os.File) error { return syscall.EIO })
	left, _ := filepath.Glob("*")
	if !errors.Is(err, syscall.EIO) || contentOf(t, "file") != "new" || len(left) != 1 {
		t.Errorf("after a failed sync: %v, content %q, files %v", err, contentOf(t, "file"), left)
	}
}
