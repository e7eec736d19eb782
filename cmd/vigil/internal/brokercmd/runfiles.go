package brokercmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"vigil/cmd/vigil/internal/output"
)

// runFiles are files that exist while the broker runs, for scripts: one with its process ID, and one
// with its URLs (the ports file).
type runFiles struct {
	// pid is the path for the process ID, ports the directory for the ports file. "" writes no file.
	pid, ports string

	written []runFile // the files to delete when the broker stops
}

// runFile is a file that the broker has written.
type runFile struct {
	path string
	text []byte
}

// write writes the files. If it can write only one of them, it removes that one again and returns an
// error.
func (f *runFiles) write(ports portsFile) error {
	if f.pid != "" {
		if err := f.add("pid file", f.pid, []byte(strconv.Itoa(os.Getpid()))); err != nil {
			return err
		}
	}
	if f.ports == "" {
		return nil
	}
	// The name is that of nats-server's ports file.
	name := fmt.Sprintf("%s_%d.ports", filepath.Base(os.Args[0]), os.Getpid())
	text, err := json.Marshal(ports)
	if err == nil {
		err = f.add("ports file", filepath.Join(f.ports, name), text)
	}
	if err != nil {
		return errors.Join(err, f.remove())
	}
	return nil
}

// add writes a file. Errors begin with label, such as "pid file".
func (f *runFiles) add(label, path string, text []byte) error {
	if err := output.ReplaceFile(path, text, 0o644); err != nil {
		return fmt.Errorf("%s: write: %w", label, err)
	}
	f.written = append(f.written, runFile{path, text})
	return nil
}

// detach removes the file at path from f.written and returns it, so that remove does not delete it.
func (f *runFiles) detach(path string) (detached []runFile) {
	f.written = slices.DeleteFunc(f.written, func(file runFile) bool {
		if file.path == path {
			detached = append(detached, file)
		}
		return file.path == path
	})
	return detached
}

// removeExcept deletes the files, except those whose path is also in others. After a reload, the old and
// the new configuration can have a file with the same path.
func (f *runFiles) removeExcept(others *runFiles) error {
	f.written = slices.DeleteFunc(f.written, func(file runFile) bool {
		return slices.ContainsFunc(others.written, func(other runFile) bool { return other.path == file.path })
	})
	return f.remove()
}

// remove deletes the files. It keeps a file whose text has changed: another process, such as a second
// broker, has written it.
func (f *runFiles) remove() error {
	var all error
	for _, file := range f.written {
		text, err := os.ReadFile(file.path)
		switch {
		case errors.Is(err, fs.ErrNotExist), err == nil && string(text) != string(file.text):
			continue
		case err == nil:
			err = os.Remove(file.path)
		}
		if err != nil {
			all = errors.Join(all, fmt.Errorf("remove: %w", err))
		}
	}
	f.written = nil
	return all
}
