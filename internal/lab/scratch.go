package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
)

// scratchPrefix begins the name of each directory that NewScratch makes. The process ID follows, and then a hyphen and
// a random part, because a process can run several trials at once.
const scratchPrefix = "vigil-lab-scratch-pid"

// scratchName matches only whole names, because users keep their results and copies in the same directory.
var scratchName = regexp.MustCompile(`^` + scratchPrefix + `(\d+)-\d+$`)

// NewScratch makes a temporary directory for the servers' files. It also removes the directories of earlier runs that were
// killed before they could clean up.
func NewScratch() (dir string, err error) {
	old, _ := os.ReadDir(os.TempDir()) // at worst, old directories remain
	if _, err := os.Stat("/proc/self"); err != nil {
		old = nil // this system does not show which runs have ended
	}
	for _, entry := range old {
		match := scratchName.FindStringSubmatch(entry.Name())
		if match == nil || !entry.IsDir() || match[1] == strconv.Itoa(os.Getpid()) {
			continue
		}
		if _, err := os.Stat("/proc/" + match[1]); errors.Is(err, fs.ErrNotExist) {
			_ = os.RemoveAll(filepath.Join(os.TempDir(), entry.Name())) // fails for the directories of other users
		}
	}
	dir, err = os.MkdirTemp("", scratchPrefix+strconv.Itoa(os.Getpid())+"-")
	if err != nil {
		return "", fmt.Errorf("lab: directory for servers' files: %w", err)
	}
	return dir, nil
}
