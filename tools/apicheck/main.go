// Command apicheck compares the public API with that of earlier commits. It fails if something was removed, or was changed
// so that programs no longer compile.
//
//	go run -C tools ./apicheck
//
// The comparison is made by golang.org/x/exp/apidiff. A shallow clone may lack the earlier commits. apicheck then prints
// that, and fails only if VIGIL_REQUIRE_HISTORY is set.
package main

import (
	"fmt"
	"go/types"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"

	"vigil/tools/source"
)

const (
	module = "vigil"
	root   = ".." // its directory; this program runs in the directory tools
)

// commits are the first version for which users have written programs, and the latest one that has passed this check. That one
// stands for all between them. When you publish new API, put its commit in that place.
var commits = []string{"0c96b1b", "df7b7374"}

// accepted has the changes that apidiff reports although they break no program. Give the reason for each in a comment.
var accepted = []string{
	// Access is the parameter of Participant.Join. Its package is internal, so programs cannot declare that method.
	"internal Access.In: removed",
	// Version names the nats-server whose protocol the broker has, so it follows that server's corrections.
	`Broker.Version: value changed from "2.15.2" to "2.15.3"`,
	// Tail is now an alias of its function type. As before, values of the two types can be assigned to each other.
	"Heartbeat.Tail: changed from Heartbeat.Tail to func(time.Duration) float64",
	"Heartbeat.Cantelli: changed from func(float64, time.Duration, time.Duration) Heartbeat.Tail to func(float64, time.Duration, time.Duration) func(time.Duration) float64",
	"Heartbeat.Objective.Configure: changed from func(Heartbeat.Tail) (Heartbeat.Config, Heartbeat.Promise) to func(func(time.Duration) float64) (Heartbeat.Config, Heartbeat.Promise)",
}

func main() {
	log.SetFlags(0)
	current, err := load(root)
	if err != nil {
		log.Fatal(err)
	}
	broken := false
	for _, commit := range commits {
		if err := exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run(); err != nil {
			fmt.Printf("not compared with %s: this clone lacks that commit; get it with: git fetch --unshallow\n", commit)
			broken = broken || os.Getenv("VIGIL_REQUIRE_HISTORY") != ""
			continue
		}
		before, err := loadCommit(commit)
		if err != nil {
			log.Fatal(err)
		}
		for _, change := range incompatible(before, current) {
			broken = true
			fmt.Printf("since %s: %s\n", commit, change)
		}
	}
	if broken {
		os.Exit(1)
	}
}

// incompatible returns the changes that break programs.
func incompatible(before, current *types.Package) (changes []string) {
	for _, change := range apidiff.Changes(before, current).Changes {
		if !change.Compatible && !slices.Contains(accepted, change.Message) {
			changes = append(changes, change.Message)
		}
	}
	return changes
}

// loadCommit loads the API of an earlier commit.
func loadCommit(commit string) (*types.Package, error) {
	dir, err := os.MkdirTemp("", "apicheck-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	// "COMMIT:./" is the current directory in that commit: the module may be a subdirectory of its repository.
	unpack := exec.Command("sh", "-c", `git archive "$1:./" | tar -x -C "$2"`, "sh", commit, dir)
	unpack.Dir = root
	if out, err := unpack.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("unpack %s: %w: %s", commit, err, out)
	}
	return load(dir)
}

// load returns the API of the module in a directory.
func load(dir string) (*types.Package, error) {
	all, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName}, "./...")
	if err != nil {
		return nil, err
	}
	var paths []string
	for _, p := range all {
		if p.Name != "main" && !strings.HasSuffix(p.Name, "_test") && !slices.Contains(strings.Split(p.PkgPath, "/"), "internal") {
			paths = append(paths, p.PkgPath)
		}
	}
	public, err := source.Load(dir, nil, paths...)
	if err != nil {
		return nil, err
	}
	return flat(public), nil
}
