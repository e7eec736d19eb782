package wake

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"vigil/internal/failover/wake/pairs"
)

// maxRead limits the part of a file that is read. A line has at most 97 bytes, so this part has
// more than maxPairs lines.
const maxRead = 100 * maxPairs

// errOnlyZeros is for a file whose size has reached the disk before a crash, but whose content has not.
var errOnlyZeros = errors.New("the wake file has only zero bytes, probably from a crash")

// readFile returns no pairs if the file does not exist, but its directory does.
func readFile(path string) ([]pairs.Pair, error) {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(filepath.Dir(path)); err != nil {
			return nil, fmt.Errorf("%w; create the directory", err)
		}
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() { // replaceFile would replace a link or a device
		return nil, errors.New("not a regular file; choose another path")
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxRead))
	if err != nil {
		return nil, err
	}
	zeros := int64(bytes.Count(text, []byte{0}))
	if zeros > 0 && zeros == info.Size() { // other files, such as disk images, may begin with zeros
		return nil, errOnlyZeros
	}
	return parse(string(text))
}

// diskFile is the path of the file.
type diskFile string

func (f diskFile) save(text []byte) error { return replaceFile(string(f), text, (*os.File).Sync) }

// has compares only the size. That finds a file that was emptied or removed, without reading it.
func (f diskFile) has(text []byte) bool {
	info, err := os.Lstat(string(f))
	return err == nil && info.Size() == int64(len(text))
}

// replaceFile leaves the old or the new content, even if the power fails.
func replaceFile(path string, text []byte, sync func(*os.File) error) error {
	temp := path + ".new"
	_ = os.Remove(temp) // a crash may have left it; OpenFile reports it if it stays
	f, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err == nil {
		err = sync(f)
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = os.Rename(temp, path)
	}
	if err != nil {
		_ = os.Remove(temp) // the next attempt removes it otherwise
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	return sync(dir)
}
