package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// scratchPrefix begins the name of each directory that NewScratch makes. The process ID follows, and then a hyphen and
// a random part, because a process can run several trials at once.
const scratchPrefix = "vigil-lab-"

// NewScratch makes a temporary directory for the servers' files. It also removes the directories of earlier runs that were
// killed before they could clean up.
func NewScratch() (dir string, err error) {
	old, err := filepath.Glob(filepath.Join(os.TempDir(), scratchPrefix+"*"))
	if err != nil {
		return "", fmt.Errorf("lab: find old directories: %w", err)
	}
	if _, err := os.Stat("/proc/self"); err != nil {
		old = nil // this system does not show which runs have ended
	}
	for _, dir := range old {
		owner, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(dir), scratchPrefix), "-")
		pid, err := strconv.Atoi(owner)
		if err != nil || pid == os.Getpid() {
			continue
		}
		if _, err := os.Stat(fmt.Sprintf("/proc/%d", pid)); errors.Is(err, fs.ErrNotExist) {
			_ = os.RemoveAll(dir) // fails for the directories of other users
		}
	}
	dir, err = os.MkdirTemp("", scratchPrefix+strconv.Itoa(os.Getpid())+"-")
	if err != nil {
		return "", fmt.Errorf("lab: directory for servers' files: %w", err)
	}
	return dir, nil
}
