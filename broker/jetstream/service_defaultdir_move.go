package jetstream

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"vigil/broker/internal/store/vfs"
)

// prepareUserDir creates the store in the user's directory, or moves the user's store from [TemporaryDir] there. If the
// broker uses TemporaryDir itself, it creates the store there. It does nothing in any other directory.
func (s *streamService) prepareUserDir() error {
	if filepath.Clean(s.cfg.Dir) == TemporaryDir() {
		if err := s.removeBrokenLink(); err != nil || exists(s.path()) {
			return err
		}
		return s.createStoreDir()
	}
	if s.cfg.Dir != userDir() {
		return nil
	}
	old := filepath.Join(TemporaryDir(), storeDirName)
	hasOld := isOwnDir(old)
	if exists(s.path()) {
		if unused := old + vfs.MovedSuffix; isOwnDir(unused) {
			_ = os.RemoveAll(unused) // the next start tries again
		}
		if hasOld {
			s.log.Warn("a second store is not served: to open it, set store_dir to its directory", "directory", TemporaryDir())
		}
		return nil
	}
	if names := natsServerStreams(TemporaryDir()); names != nil {
		s.log.Warn("streams of nats-server are not served: move them with a backup", "directory", TemporaryDir(), "streams", names)
	}
	if hasOld {
		return s.moveStore(old)
	}
	return s.createStoreDir()
}

// createStoreDir creates the directory of a new store. Its error names the remedy.
func (s *streamService) createStoreDir() error {
	dir, err := vfs.Dir(s.path())
	if err != nil {
		return fmt.Errorf("set store_dir or VIGIL_STORE_DIR to a permanent directory: %w", err)
	}
	return dir.Close()
}

// moveStore moves a store from [TemporaryDir]. If the move fails, the broker uses the store where it is.
func (s *streamService) moveStore(old string) error {
	dir, err := vfs.Dir(old)
	if err != nil {
		return err
	}
	s.log.Warn("moving the streams out of the directory for temporary files", "from", TemporaryDir(), "to", s.cfg.Dir)
	err = dir.MoveTo(s.path())
	if err == nil || exists(s.path()) { // if only the last sync has failed, the next start opens the new store
		return err
	}
	s.log.Error("the streams stay where the system may delete them: move them, and set store_dir", "directory", TemporaryDir(), "error", err)
	s.cfg.Dir, s.diskGuard.path = TemporaryDir(), old
	return nil
}

// isMovedStore reports whether the target of a link is a place to which moveStore moves a store, also with another home.
func isMovedStore(target string) bool {
	return target == filepath.Join(userDir(), storeDirName) || strings.HasSuffix(target, filepath.Join(inHome("/"), storeDirName))
}

// removeBrokenLink removes the link that a move has left on a volume, if the moved store is gone, as in a new container. The
// link would stop each start. Other links stay: their disk or home directory may only be unmounted.
func (s *streamService) removeBrokenLink() error {
	target, err := os.Readlink(s.path())
	if err != nil || !isMovedStore(target) || !isTemporaryDirKept() {
		return nil
	}
	if _, err := os.Lstat(target); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	// A new container has a home that can be written. An empty mount point usually cannot.
	if target == filepath.Join(userDir(), storeDirName) {
		if err := tryToCreate(target); err != nil {
			return fmt.Errorf("the streams were moved to %s: mount it, or remove the link %s to start without them: %w", userDir(), s.path(), err)
		}
	}
	s.log.Warn("the streams were moved to a directory that is gone: starting without them", "directory", filepath.Dir(target))
	return os.Remove(s.path())
}

// tryToCreate creates a directory with its parents, and removes it again: an empty store would become the default.
func tryToCreate(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return os.Remove(dir)
}
