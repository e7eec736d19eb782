// Package docs tests that the code and the commands in the README and on these pages work.
package docs

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// repository has the files of the module. All names of files in these tests are relative to it.
var repository = os.DirFS("..")

// workerPage has one complete file, a worker. TestGoPageInOrder runs its blocks, and cache_test.go the cache.
const workerPage = "docs/go.md"

// pages returns the pages for users.
func pages(t *testing.T) []string {
	t.Helper()
	docs, err := fs.Glob(repository, "docs/*.md")
	if err != nil || len(docs) == 0 {
		t.Fatalf("there are no pages under docs: %v", err)
	}
	reference, _ := fs.Glob(repository, "docs/reference/*.md")
	return slices.Concat(docs, reference, []string{"README.md"})
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := fs.ReadFile(repository, name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// blocks returns the fenced blocks of a page in one of these languages.
func blocks(page string, languages ...string) []string {
	var found []string
	var block strings.Builder
	inside, wanted := false, false
	for line := range strings.Lines(page) {
		language, fence := strings.CutPrefix(strings.TrimSpace(line), "```")
		switch {
		case fence && !inside:
			inside, wanted = true, slices.Contains(languages, language)
		case fence:
			if wanted {
				found = append(found, block.String())
			}
			block.Reset()
			inside = false
		case inside:
			block.WriteString(line)
		}
	}
	return found
}

// blockWith returns the first Go block of a page that contains text.
func blockWith(t *testing.T, page, text string) string {
	t.Helper()
	all := blocks(readFile(t, page), "go")
	i := slices.IndexFunc(all, func(block string) bool { return strings.Contains(block, text) })
	if i < 0 {
		t.Fatalf("%s has no Go block with %q", page, text)
	}
	return all[i]
}

// unindented returns the text without indentation, with a line end before and after it.
func unindented(text string) string {
	var b strings.Builder
	b.WriteByte('\n')
	for line := range strings.Lines(text) {
		b.WriteString(strings.TrimSpace(line) + "\n")
	}
	return b.String()
}

// isComplete reports whether a Go block of a page is a complete file.
func isComplete(block string) bool { return strings.HasPrefix(block, "package ") }

// Each Go block of a page is part of a test or an example, except for indentation. So code that users copy compiles.
// TestProgramsOfThePages checks the blocks that are complete files.
func TestGoOfThePages(t *testing.T) {
	var tests []string
	err := fs.WalkDir(repository, ".", func(name string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(name, "_test.go") {
			tests = append(tests, unindented(readFile(t, name)))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range pages(t) {
		if page == workerPage {
			continue
		}
		for _, block := range blocks(readFile(t, page), "go") {
			if !isComplete(block) && !slices.ContainsFunc(tests, func(test string) bool { return strings.Contains(test, unindented(block)) }) {
				t.Errorf("%s: this block is not in any test:\n%s", page, block)
			}
		}
	}
}

var span = regexp.MustCompile("`([^`\n]+)`")
