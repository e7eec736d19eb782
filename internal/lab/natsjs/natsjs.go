// Package natsjs installs the official JavaScript client for NATS, for the lab and the tests that
// use it.
//
//	dir, err := natsjs.Install(ctx)
//	cmd := exec.Command(natsjs.Node, filepath.Join(dir, "program.mjs"))
//
// Node looks for the client in the folder node_modules next to the program. So write the program to the directory that
// Install returns, or put a link to that directory's node_modules next to the program. A lock file fixes the versions and
// the hashes of the packages.
package natsjs

import (
	"bytes"
	"context"
	"crypto/sha256"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Node is the name of the Node.js program.
const Node = "node"

const (
	// minNode is the oldest Node version that the scripts are tested with.
	minNode = 26
	// installTimeout limits "npm ci", which downloads seven small packages.
	installTimeout = 3 * time.Minute
	// npmGrace is how long to wait for npm's child processes after npm was killed, because they may keep its output open.
	npmGrace = 5 * time.Second
)

//go:embed module module/.npmrc
var module embed.FS

// Install returns a directory with the installed client. The directory is in the user's cache
// directory, and is kept for later calls. The first call on a machine downloads the client with npm.
// Several processes may call Install at the same time.
//
// If this machine cannot run the client, errors.Is(err, errors.ErrUnsupported) is true: Node is
// missing or too old, npm is missing, or the download failed.
func Install(ctx context.Context) (dir string, err error) {
	if err := checkNode(ctx); err != nil {
		return "", unsupported(err)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", unsupported(err)
	}
	files, err := readModule()
	if err != nil {
		return "", err
	}
	dir = filepath.Join(cache, "vigil", "natsjs-"+version(files))
	if _, err := os.Stat(filepath.Join(dir, "node_modules")); err == nil {
		return dir, nil
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return "", fmt.Errorf("natsjs: %w", err)
	}
	// Install in a temporary directory, so that dir exists only when it is complete.
	temp, err := os.MkdirTemp(filepath.Dir(dir), "installing-")
	if err != nil {
		return "", fmt.Errorf("natsjs: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(temp)) }()
	if err := npmInstall(ctx, temp, files); err != nil {
		return "", err
	}
	if err := os.Rename(temp, dir); err != nil {
		if _, statErr := os.Stat(filepath.Join(dir, "node_modules")); statErr == nil {
			return dir, nil // another process was faster
		}
		return "", fmt.Errorf("natsjs: %w", err)
	}
	return dir, nil
}

// readModule returns the files that npm needs: package.json, the lock file and .npmrc.
func readModule() (files map[string][]byte, err error) {
	files = make(map[string][]byte)
	err = fs.WalkDir(module, "module", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := module.ReadFile(path)
		files[filepath.Base(path)] = text
		return err
	})
	return files, err
}

// version returns a short hash of the lock file. It is part of the directory's name, so other versions of the client get
// another directory.
func version(files map[string][]byte) string {
	sum := sha256.Sum256(files["package-lock.json"])
	return fmt.Sprintf("%x", sum[:6])
}

// npmInstall installs the client in dir with npm.
func npmInstall(caller context.Context, dir string, files map[string][]byte) error {
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			return fmt.Errorf("natsjs: %w", err)
		}
	}
	ctx, cancel := context.WithTimeout(caller, installTimeout)
	defer cancel()
	npm := exec.CommandContext(ctx, "npm", "ci", "--ignore-scripts")
	npm.Dir, npm.WaitDelay = dir, npmGrace
	if out, err := npm.CombinedOutput(); err != nil {
		if caller.Err() != nil {
			return fmt.Errorf("natsjs: npm ci: %w", caller.Err())
		}
		return unsupported(fmt.Errorf("npm ci: %w: %s", err, lastLines(out)))
	}
	return nil
}

// lastLines returns the end of a program's output, as one line.
func lastLines(out []byte) string {
	const maxBytes = 300
	out = bytes.TrimSpace(out)
	return strings.ToValidUTF8(strings.ReplaceAll(string(out[max(0, len(out)-maxBytes):]), "\n", "; "), "")
}

// checkNode returns the reason why the client cannot run here, or nil.
func checkNode(ctx context.Context) error {
	if _, err := exec.LookPath("npm"); err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, Node, "--version").Output()
	if err != nil {
		return fmt.Errorf("node --version: %w", err)
	}
	major, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(string(out)), "v"), ".")
	if n, err := strconv.Atoi(major); err != nil || n < minNode {
		return fmt.Errorf("node is %s, want %d or newer", bytes.TrimSpace(out), minNode)
	}
	return nil
}

// unsupported wraps err in an error that is an errors.ErrUnsupported.
func unsupported(err error) error {
	return fmt.Errorf("natsjs: the JavaScript client needs Node %d and npm: %w: %w", minNode, errors.ErrUnsupported, err)
}
