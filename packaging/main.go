// Command packaging builds the files that users install: archives for Linux, macOS and Windows, and .deb
// and .rpm packages. It also writes a list of the components for each system, and checksums. Run it at
// the root of the repository:
//
//	go run -C packaging .                        all systems, into dist
//	go run -C packaging . --target linux/amd64   one system
//
// The version is that of the programs. Go takes it from the commit's tag vX.Y.Z.
package main

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// targets are the supported systems.
const targets = "linux/amd64,linux/arm64,darwin/amd64,darwin/arm64,windows/amd64"

func main() {
	wanted := flag.String("target", targets, "systems to build for, as OS/ARCHITECTURE, separated by commas")
	out := flag.String("out", filepath.Join(root, "dist"), "output directory; the files of an earlier run are removed")
	flag.Parse()
	if err := run(strings.Split(*wanted, ","), *out, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "packaging:", err)
		os.Exit(1)
	}
}

// root is the root of the repository, relative to this directory.
const root = ".."

// run builds the files for the wanted targets into the directory out. args are arguments after the flags;
// there must be none.
func run(wanted []string, out string, args []string) error {
	if len(args) > 0 {
		return fmt.Errorf("unexpected argument %q: want only flags", args)
	}
	for _, t := range wanted {
		if !slices.Contains(strings.Split(targets, ","), t) {
			return fmt.Errorf("unsupported target %q: want one or more of %s", t, targets)
		}
	}
	if err := clearDir(out); err != nil {
		return err
	}
	if err := os.Mkdir(filepath.Join(out, "data"), 0o755); err != nil { // the Dockerfile copies this empty directory
		return err
	}
	if err := writeFile(filepath.Join(out, "image", "cert.pem"), publicCAs()); err != nil {
		return err
	}
	texts, err := writeTexts(filepath.Join(out, "texts"))
	if err != nil {
		return err
	}
	for _, t := range wanted {
		system, arch, _ := strings.Cut(t, "/")
		b := &build{system: system, arch: arch, dir: filepath.Join(out, system+"_"+arch)}
		if err := b.make(out, texts); err != nil {
			return fmt.Errorf("%s: %w", t, err)
		}
	}
	if err := os.RemoveAll(texts); err != nil {
		return err
	}
	return writeChecksums(out)
}

// markerFile marks the directories that this command has written. It empties no others, so that a wrong
// --out deletes nothing.
const markerFile = ".vigil-packages"

// moduleFile keeps `go test ./...` out of the output directory, whose copies of Go files do not compile there.
const moduleFile = "go.mod"

// outputName matches the names that a run writes into the output directory.
var outputName = regexp.MustCompile(`^(\.vigil-packages|go\.mod|SHA256SUMS|data|image|texts|[a-z]+_(amd|arm)64|vigil[-_].*\.(cdx\.json|tar\.gz|zip|deb|rpm))$`)

// clearDir creates a directory that contains only markerFile and moduleFile. If the directory exists, clearDir removes
// the files of an earlier run. It returns an error if the directory has other files.
func clearDir(dir string) error {
	found, err := os.ReadDir(dir)
	switch {
	case os.IsNotExist(err): // created below
	case err != nil:
		return err
	case len(found) > 0 && !slices.ContainsFunc(found, func(e os.DirEntry) bool { return e.Name() == markerFile }):
		return fmt.Errorf("%s contains other files: want an empty directory, or one that this command has written", dir)
	}
	for _, entry := range found {
		if !outputName.MatchString(entry.Name()) {
			return fmt.Errorf("%s contains %s, which this command has not written: move it elsewhere", dir, entry.Name())
		}
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := writeFile(filepath.Join(dir, markerFile), nil); err != nil {
		return err
	}
	return writeFile(filepath.Join(dir, moduleFile), []byte("module dist\n"))
}

// build is the build for one system.
type build struct {
	system, arch string // GOOS and GOARCH
	dir          string // directory with the contents of the archive
	version      string // without v, such as 0.1.0
}

// make builds the programs, and writes the archive and the packages into the directory out. texts is the
// directory of writeTexts.
func (b *build) make(out, texts string) error {
	fmt.Printf("%s/%s\n", b.system, b.arch)
	if err := compile(b.dir, "GOOS="+b.system, "GOARCH="+b.arch); err != nil {
		return err
	}
	parts, err := readParts(b.dir)
	if err != nil {
		return err
	}
	b.version = parts.version()
	if err := os.CopyFS(b.dir, os.DirFS(texts)); err != nil {
		return err
	}
	if err := parts.writeLicenses(filepath.Join(b.dir, "licenses")); err != nil {
		return err
	}
	name := fmt.Sprintf("vigil_%s_%s_%s", b.version, b.system, b.arch)
	if err := parts.writeList(filepath.Join(out, name+".cdx.json")); err != nil {
		return err
	}
	if err := filepath.Walk(out, makeReadable); err != nil {
		return err
	}
	if err := writeArchive(filepath.Join(out, name), b.dir, b.system == "windows"); err != nil {
		return err
	}
	if b.system != "linux" {
		return nil
	}
	return b.writePackages(out)
}

// makeReadable undoes the builder's umask. The services and the image do not run as the owner of their files.
func makeReadable(path string, info fs.FileInfo, err error) error {
	if err != nil {
		return err
	}
	if info.Mode()&0o100 != 0 {
		return os.Chmod(path, 0o755)
	}
	return os.Chmod(path, 0o644)
}

// compile builds the programs into a directory.
func compile(dir string, env ...string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	cmd := exec.Command("go", "build", "-trimpath", "-buildvcs=auto", "-ldflags=-s -w", "-o", dir+string(filepath.Separator), "./cmd/...")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	cmd.Env = append(append(os.Environ(), "CGO_ENABLED=0"), env...)
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("go build: %w", err)
	}
	return nil
}

// programs are the installed programs.
var programs = []string{"vigil", "vigil-lab"}

// manualFiles has patterns for the manual and the changelog, which the archives and the Linux packages contain.
var manualFiles = []string{"*.md", "docs/*.md", "docs/*.png", "docs/*.svg", "docs/*/*.md"}

// textFiles has patterns for the other files of the repository that the archives contain.
var textFiles = []string{
	"LICENSE", "monitoring/*.yml", "monitoring/*.json",
	"doc.go", "integration/incident_test.go", "examples/*.md", "examples/*.y*ml", "examples/*/*.go", "examples/*/main.mjs", "examples/*/main.py", "examples/*/Dockerfile", "examples/*/package.json", "examples/*/requirements.txt",
}

// writeTexts writes the files that are the same on all systems into dir, and returns dir. These are
// manualFiles, textFiles, and the manual pages and shell completions, which the programs print themselves.
func writeTexts(dir string) (string, error) {
	for _, pattern := range slices.Concat(manualFiles, textFiles) {
		files, err := fs.Glob(os.DirFS(root), pattern)
		if err != nil {
			return "", err
		}
		for _, file := range files {
			text, err := os.ReadFile(filepath.Join(root, file))
			if err != nil {
				return "", err
			}
			if err := writeFile(filepath.Join(dir, file), text); err != nil {
				return "", err
			}
		}
	}
	bin, err := os.MkdirTemp("", "vigil-packaging-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(bin)
	if err := compile(bin, "GOOS="+runtime.GOOS, "GOARCH="+runtime.GOARCH); err != nil {
		return "", err
	}
	for _, name := range programs {
		for file, args := range map[string][]string{
			"man/" + name + ".1":            {"man"},
			"completions/" + name + ".bash": {"completion", "bash"},
			"completions/" + name + ".zsh":  {"completion", "zsh"},
			"completions/" + name + ".fish": {"completion", "fish"},
			"completions/" + name + ".ps1":  {"completion", "powershell"},
		} {
			text, err := exec.Command(filepath.Join(bin, name), args...).Output()
			if err != nil {
				return "", fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
			}
			if err := writeFile(filepath.Join(dir, file), text); err != nil {
				return "", err
			}
		}
	}
	return dir, nil
}

// writeFile writes a file, and creates its directory if necessary.
func writeFile(name string, text []byte) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	return os.WriteFile(name, text, 0o644)
}

// checksumsFile is the name of the file with the checksums.
const checksumsFile = "SHA256SUMS"

// writeChecksums writes and prints the checksums of the files in dir. Users check them with
// `sha256sum --check SHA256SUMS`.
func writeChecksums(dir string) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var lines strings.Builder
	for _, f := range files {
		if f.IsDir() || f.Name() == markerFile || f.Name() == moduleFile {
			continue
		}
		sum, err := sumOf(filepath.Join(dir, f.Name()))
		if err != nil {
			return err
		}
		fmt.Fprintf(&lines, "%x  %s\n", sum, f.Name())
	}
	fmt.Print(lines.String())
	return os.WriteFile(filepath.Join(dir, checksumsFile), []byte(lines.String()), 0o644)
}

// sumOf returns the SHA-256 checksum of a file.
func sumOf(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return nil, err
	}
	return sum.Sum(nil), nil
}
