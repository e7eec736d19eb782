package main

import (
	"bytes"
	"go/format"
	"regexp"
	"strings"
	"unicode/utf8"
)

// renaming replaces the path of a module in the texts of its files.
type renaming struct {
	oldPath    *regexp.Regexp // the old path, where it is followed by a package's directory or a version
	moduleLine *regexp.Regexp // the module line of a go.mod file
	dependency *regexp.Regexp // the old path in the go.mod file of a module within, which requires and replaces it
	newPath    string
}

// newRenaming returns the renaming of a module with these top-level directories. The old path can be an
// ordinary word such as vigil, which must not change where it is not a path. So it is replaced only at
// the beginning of a path, and only in these cases:
//
//	vigil/broker   one of the directories
//	"vigil/"       the end of a string: code compares import paths with such a prefix
//	vigil@v0.1.0   a version
func newRenaming(oldPath, newPath string, directories []string) *renaming {
	names := make([]string, len(directories))
	for i, name := range directories {
		names[i] = regexp.QuoteMeta(name)
	}
	old := regexp.QuoteMeta(oldPath)
	return &renaming{
		oldPath:    regexp.MustCompile(`(^|[^\w./~-])` + old + `(/(?:` + strings.Join(names, "|") + `)\b|/"|@v\d)`),
		moduleLine: regexp.MustCompile(`(?m)^module ` + old + `(/.*)?$`),
		dependency: regexp.MustCompile(`(?m)^(require |replace |\t)` + old + ` `),
		newPath:    newPath,
	}
}

// unpublished matches the passages of the docs that explain how to use the module while Go cannot fetch
// it. A comment after each passage has the text that replaces it in a published module.
var unpublished = regexp.MustCompile(`(?s)<!-- until the module is published: -->\n.*?<!-- after the module is published:\n(.*?)-->\n`)

// apply returns the text of a file with the new module path. name is the path of the file.
func (r *renaming) apply(name string, text []byte) ([]byte, error) {
	if !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0 {
		return text, nil // a picture or other binary data
	}
	switch {
	case strings.HasSuffix(name, "go.mod"):
		text = r.moduleLine.ReplaceAll(text, []byte("module "+r.newPath+"$1"))
		text = r.dependency.ReplaceAll(text, []byte("${1}"+r.newPath+" "))
	case strings.HasSuffix(name, ".md"):
		text = unpublished.ReplaceAll(text, []byte("$1"))
	}
	renamed := r.oldPath.ReplaceAll(text, []byte("${1}"+r.newPath+"${2}"))
	if strings.HasSuffix(name, ".go") && !bytes.Equal(renamed, text) {
		return format.Source(renamed) // sorts the imports again
	}
	return renamed, nil
}
