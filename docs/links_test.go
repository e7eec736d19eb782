package docs

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	fenced      = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	link        = regexp.MustCompile(`(?m)(?:\]\(|^\[[^\]]+\]: +|\b(?:src|srcset|href)=")([^\s)"]+)`)
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
	pageInCode  = regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+)?`)
)

// Each link in a Markdown file leads to a file and a heading that exist. So does each page that Go code names.
func TestLinks(t *testing.T) {
	for _, broken := range brokenLinks(t, repository) {
		t.Errorf("broken link in %s", broken)
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	files := fstest.MapFS{
		"a.go":      {Data: []byte("// See docs/b.md#twice and docs/b.md#gone.")},
		"a.md":      {Data: []byte("[two\nlines](docs/b.md#comment) ![](gone.svg) [web](https://example.com) `f[T](x)` [folder](docs/)")},
		"docs/b.md": {Data: []byte("# Twice\n## Twice\n## A `nats.go`'s way\n```sh\n# comment\n```\n[](#twice-1) [](#twice-2) [](#a-natsgos-way) [](../a.md)")},
	}
	want := []string{"a.go: /docs/b.md#gone", "a.md: docs/b.md#comment", "a.md: gone.svg", "docs/b.md: #twice-2"}
	if got := brokenLinks(t, files); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// brokenLinks returns "FILE: TARGET" for each link whose target does not exist.
func brokenLinks(t *testing.T, files fs.FS) []string {
	t.Helper()
	var broken []string
	err := fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		var targets func(text string) []string
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", ".venv", "dist", "node_modules"}, entry.Name()):
			return fs.SkipDir
		case strings.HasSuffix(name, ".md"):
			targets = targetsInMarkdown
		case strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go"):
			targets = targetsInCode
		default:
			return nil
		}
		text, err := fs.ReadFile(files, name)
		for _, target := range targets(string(text)) {
			if !targetExists(files, name, target) {
				broken = append(broken, name+": "+target)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return broken
}

// targetsInMarkdown leaves out URLs, because the tests use no network.
func targetsInMarkdown(text string) []string {
	var targets []string
	prose := span.ReplaceAllString(fenced.ReplaceAllString(text, ""), "")
	for _, found := range link.FindAllStringSubmatch(prose, -1) {
		if !strings.Contains(found[1], ":") {
			targets = append(targets, found[1])
		}
	}
	return targets
}

func targetsInCode(text string) []string {
	var targets []string
	for _, found := range pageInCode.FindAllString(text, -1) {
		targets = append(targets, "/"+found)
	}
	return targets
}

// targetExists resolves a link in the file source. A target with a leading slash begins at the root.
func targetExists(files fs.FS, source, target string) bool {
	name, anchor, _ := strings.Cut(target, "#")
	switch {
	case name == "":
		name = source
	case path.IsAbs(name):
		name = name[1:]
	default:
		name = path.Join(path.Dir(source), name)
	}
	if anchor == "" {
		_, err := fs.Stat(files, name)
		return err == nil
	}
	text, err := fs.ReadFile(files, name)
	return err == nil && slices.Contains(anchors(string(text)), anchor)
}

// anchors returns the anchors that GitHub gives to the headings of a page.
func anchors(page string) []string {
	var all []string
	for _, found := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(page, ""), -1) {
		base := strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(found[1]), ""), " ", "-")
		anchor := base
		for n := 1; slices.Contains(all, anchor); n++ {
			anchor = fmt.Sprint(base, "-", n)
		}
		all = append(all, anchor)
	}
	return all
}
