package main

import (
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
)

func TestOverlay(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the overlay is for Linux")
	}
	const program = `package main

import (
	"os"
	"runtime"
)

type socket struct{}

func (socket) SetWriteBuffer(size int) int { return size }

func main() {
	_, err := os.Stat("/proc/self")
	print(runtime.GOOS, " ", poller, " ", space, " ", clock, " ", socket{}.SetWriteBuffer(6+2), " ", os.IsNotExist(err))
}
`
	root, dir := t.TempDir(), t.TempDir()
	for name, text := range map[string]string{
		"go.mod":               "module example\ngo 1.26",
		"main.go":              program,
		"poller_linux.go":      "package main; const poller = `epoll`",
		"poller_linux_test.go": "this does not parse",
		"poller_other.go":      "//go:build !linux\n\npackage main; const poller = `other`",
		"space_bsd.go":         "//go:build darwin || freebsd\n\npackage main; const space = `bsd`",
		"space_other.go":       "//go:build !darwin && !freebsd\n\npackage main; const space = `other`",
		"clock_darwin.go":      "package main; const clock = `mach`",
		"clock_linux.go":       "package main; const clock = `substitute`",
	} {
		if err := writeFile(filepath.Join(root, name), []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	if err := writeOverlay(root, dir); err != nil {
		t.Fatal(err)
	}
	for verb, want := range map[string]string{
		"run":  "darwin other bsd substitute 4 true",
		"list": "example\n", // it also reads the test files
	} {
		cmd := exec.Command("go", verb, "-overlay", filepath.Join(dir, "overlay.json"), ".")
		cmd.Dir = root
		got, err := cmd.CombinedOutput()
		if err != nil || string(got) != want {
			t.Errorf("go %s: %q, %v; want %q", verb, got, err, want)
		}
	}
}
