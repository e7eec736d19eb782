package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// checkFiles returns an error if a report cannot be written to one of the files. Call it before the measurement, which may
// take long. It opens each file for writing, and removes a file that did not exist before. It skips empty names.
func checkFiles(names ...string) error {
	for _, name := range names {
		if name == "" {
			continue
		}
		info, statErr := os.Stat(name)
		if statErr == nil && !info.Mode().IsRegular() && !info.IsDir() {
			continue // for example a pipe: its reader would stop when checkFiles closes it
		}
		file, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY, 0o644)
		if err == nil {
			err = file.Close()
		}
		if err == nil && errors.Is(statErr, fs.ErrNotExist) {
			name, err = filepath.EvalSymlinks(name) // a link to the new file is the user's
			if err == nil {
				err = os.Remove(name)
			}
		}
		if err != nil {
			return fmt.Errorf("write the report: %w", err)
		}
	}
	return nil
}

// writeFile creates a file and calls write with it. If name is "", it does nothing.
func writeFile(name string, write func(io.Writer) error) error {
	if name == "" {
		return nil
	}
	file, err := os.Create(name)
	if err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return errors.Join(write(file), file.Close())
}
