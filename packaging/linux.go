package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

// writePackages writes the .deb and .rpm packages. They contain manualFiles, and what nfpm.yaml lists.
func (b *build) writePackages(out string) error {
	values := map[string]string{"VERSION": b.version, "ARCH": b.arch, "DIR": filepath.ToSlash(b.dir)}
	config, err := nfpm.ParseFileWithEnvMapping("nfpm.yaml", func(name string) string { return values[name] })
	if err != nil {
		return err
	}
	for _, pattern := range manualFiles {
		names, err := fs.Glob(os.DirFS(b.dir), pattern)
		if err != nil {
			return err
		}
		for _, name := range names {
			config.Contents = append(config.Contents, &files.Content{Source: filepath.Join(b.dir, name), Destination: "/usr/share/doc/vigil/" + name})
		}
	}
	for _, format := range []string{"deb", "rpm"} {
		if err := writePackage(&config, format, out); err != nil {
			return fmt.Errorf("%s: %w", format, err)
		}
	}
	return nil
}

// writePackage writes the package in one format, "deb" or "rpm".
func writePackage(config *nfpm.Config, format, out string) (err error) {
	info, err := config.Get(format)
	if err != nil {
		return err
	}
	packager, err := nfpm.Get(format)
	if err != nil {
		return err
	}
	info = nfpm.WithDefaults(info)
	f, err := os.Create(filepath.Join(out, packager.ConventionalFileName(info)))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return packager.Package(info, f)
}
