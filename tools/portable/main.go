// Command portable writes an overlay with which Go builds Vigil for Linux from the files that macOS gets.
// The checkout stays unchanged. The script .ci/portable uses it:
//
//	go run -C tools ./portable /tmp/macos
//	go test -overlay /tmp/macos/overlay.json ./subscriber
//
// Go's library and the dependencies keep their files for Linux.
package main

import (
	"encoding/json"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 || !filepath.IsAbs(os.Args[1]) {
		log.Fatal("want the absolute path of a directory for the overlay")
	}
	root, err := filepath.Abs("..")
	if err != nil {
		log.Fatal(err)
	}
	if err := writeOverlay(root, os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

// writeOverlay writes overlay.json and the changed copies of root's Go files to dir.
func writeOverlay(root, dir string) error {
	replace := map[string]string{} // an empty value hides the file
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || filepath.Ext(name) != ".go" {
			return err
		}
		path := filepath.Join(root, name)
		if isOnlyForLinux(path) {
			replace[path] = ""
			return nil
		}
		source, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		changed := asOnMacOS(string(source))
		if changed == string(source) {
			return nil
		}
		replace[path] = filepath.Join(dir, name)
		return writeFile(replace[path], []byte(changed))
	})
	if err != nil {
		return err
	}
	overlay, err := json.Marshal(struct{ Replace map[string]string }{replace})
	if err != nil {
		return err
	}
	return writeFile(filepath.Join(dir, "overlay.json"), overlay)
}

// isOnlyForLinux reports whether the overlay must hide a file because of its name.
// Linux cannot run the system calls in x_darwin.go, so x_linux.go stays as its substitute.
func isOnlyForLinux(path string) bool {
	stem, ok := strings.CutSuffix(path, "_linux.go")
	if !ok {
		return strings.HasSuffix(path, "_linux_test.go")
	}
	_, err := os.Stat(stem + "_darwin.go")
	return err != nil
}

var (
	buildConstraint = regexp.MustCompile(`(?m)^//go:build .*`)
	swapSystems     = strings.NewReplacer("linux", "darwin", "darwin", "linux")
	socketBuffer    = regexp.MustCompile(`(\.Set(?:Read|Write)Buffer)(\([^()]+\))`)
	// The result of min is "darwin". A plain string could leave the import of runtime unused.
	hideLinux = strings.NewReplacer("runtime.GOOS", `min(runtime.GOOS, "darwin")`, `"/proc`, `"/missing/proc`)
)

// asOnMacOS changes a file's build constraint, socket buffers and runtime.GOOS, and hides /proc.
// The line numbers stay the same.
func asOnMacOS(source string) string {
	source = buildConstraint.ReplaceAllStringFunc(source, swapSystems.Replace)
	source = socketBuffer.ReplaceAllString(source, "$1($2 / 2)") // only Linux doubles these sizes
	return hideLinux.Replace(source)
}

func writeFile(path string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil {
		return err
	}
	return os.WriteFile(path, data, 0o666)
}
