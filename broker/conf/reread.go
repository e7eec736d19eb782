package conf

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"vigil/auth"
)

// filesRead records the files that were read for a configuration, by path.
type filesRead struct {
	sums      map[string][sha256.Size]byte // checksums of all files, also of certificates
	text      map[string]string            // content of the configuration files
	keyCounts map[string]int               // number of keys in the configuration files
}

func newFilesRead() *filesRead {
	return &filesRead{make(map[string][sha256.Size]byte), make(map[string]string), make(map[string]int)}
}

// read reads a file with auth.ReadFile, and records its checksum.
func (c *filesRead) read(path string) ([]byte, error) {
	text, err := auth.ReadFile(path)
	if _, again := c.sums[path]; err == nil && !again { // keep the first checksum, so that unchanged detects a change between two reads
		c.sums[path] = sha256.Sum256(text)
	}
	return text, err
}

// unchanged reports whether all files still have the content that was read.
func (c *filesRead) unchanged() bool {
	for path, sum := range c.sums {
		text, err := auth.ReadFile(path)
		same := err == nil && sha256.Sum256(text) == sum
		if clear(text); !same { // it may be a private key
			return false
		}
	}
	return true
}

// Reread reads the files every settleTime until they no longer change, but not more than maxRereads
// times.
const (
	settleTime = 100 * time.Millisecond
	maxRereads = 20
)

// Reread reads the file again, for a running broker: give the result to [broker.Broker.Reload]. Another
// program may be writing the file at that moment. So Reread waits until the file, and the files that it
// names, have not changed for 100 ms. It returns an error if a file has become empty, or was cut off
// in the middle of a line. Otherwise the broker could lose its logins.
func (f *File) Reread() (*File, error) {
	var errBefore error
	for range maxRereads {
		next, err := Read(f.path)
		if err != nil && errBefore != nil && err.Error() == errBefore.Error() {
			return nil, err
		}
		time.Sleep(settleTime)
		if errBefore = err; err == nil && next.files.unchanged() {
			if err := next.files.checkNotTruncated(f.files); err != nil {
				return nil, err
			}
			return next, nil
		}
	}
	return nil, &Error{[]Problem{{File: f.path, Text: "the file keeps changing while it is read"}}}
}

// checkNotTruncated returns an error if a file that had keys in old is now empty, or was cut off in the
// middle of a line.
func (c *filesRead) checkNotTruncated(old *filesRead) error {
	for path, was := range old.text {
		now, ok := c.text[path]
		switch {
		case !ok: // the file is no longer included
		case c.keyCounts[path] == 0 && old.keyCounts[path] > 0:
			return &Error{[]Problem{{File: path, Text: fmt.Sprintf("is empty, but had %d keys before; to remove them all, restart the broker", old.keyCounts[path])}}}
		case isCut(was, now):
			return &Error{[]Problem{{File: path, Line: 1 + strings.Count(now, "\n"), Text: "the file is cut off: its last line was longer before"}}}
		}
	}
	return nil
}

// isCut reports whether text is the beginning of old, and ends in the middle of a line.
func isCut(old, text string) bool {
	rest, ok := strings.CutPrefix(old, text)
	return ok && rest != "" && !strings.HasSuffix(text, "\n") && !strings.ContainsAny(rest[:1], "\r\n")
}
