package natstest

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/conf"
)

// This file parses a configuration file although this machine lacks some of its variables or included
// files. nats-server's parser stops at the first one, even in a block that the test ignores. So it gets
// copies of the files, and a placeholder for each thing that it has asked for.

// absentMark begins the value of a placeholder. The rest of the value names the absent thing.
const absentMark = "natstest lacks "

// The parser has no types for its errors.
var (
	includeError  = regexp.MustCompile(`^error parsing include file '(.*?)', `)
	variableError = regexp.MustCompile(`^variable reference for '(.*)' on line \d+ can not be found$`)
)

// fileCopies are copies of a configuration file and of the files that it includes.
type fileCopies struct {
	root      string             // a copy's name is root, followed by the absolute name of its original
	originals map[string]string  // by the name of the copy
	defined   map[[2]string]bool // the placeholders for variables, by the name of the copy and of the variable
}

// parseFile returns the entries of a file. It keeps its copies in the directory root. originals has the name
// of the file for each copy.
func parseFile(file, root string) (entries map[string]any, originals map[string]string, err error) {
	if _, err := os.Stat(file); err != nil {
		return nil, nil, err
	}
	c := &fileCopies{root: root, originals: make(map[string]string), defined: make(map[[2]string]bool)}
	main, err := c.add(file)
	if err != nil {
		return nil, nil, err
	}
	for {
		entries, parseErr := conf.ParseFileWithChecks(main)
		if parseErr == nil {
			return entries, c.originals, nil
		}
		if err := c.supply(file, parseErr.Error()); err != nil {
			return nil, nil, err
		}
	}
}

// supply adds the file or the variable that the parser has asked for with the error text. file is the main
// file. If the text is about something else, supply returns it as an error.
func (c *fileCopies) supply(file, text string) error {
	for m := includeError.FindStringSubmatch(text); m != nil; m = includeError.FindStringSubmatch(text) {
		name, err := c.nameOfCopy(file)
		if err != nil {
			return err
		}
		if !strings.HasPrefix(filepath.Join(filepath.Dir(name), m[1]), c.root+string(filepath.Separator)) {
			return fmt.Errorf("%s: include %q leads above the root directory", file, m[1])
		}
		file = filepath.Join(filepath.Dir(file), m[1])
		text = text[len(m[0]):]
	}
	name, err := c.nameOfCopy(file)
	if err != nil {
		return err
	}
	if _, isCopied := c.originals[name]; !isCopied {
		_, err := c.add(file)
		return err
	}
	m := variableError.FindStringSubmatch(text)
	if m == nil || c.defined[[2]string{name, m[1]}] {
		return fmt.Errorf("%s: %s", file, text)
	}
	c.defined[[2]string{name, m[1]}] = true
	content, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	// The definition shares the first line, so that the numbers of all lines stay.
	definition := quoteKey(m[1]) + ": " + quote(absentMark+"the environment variable "+m[1]) + "; "
	return os.WriteFile(name, append([]byte(definition), content...), 0o600)
}

// add copies a file, and returns the name of the copy. For a file that does not exist, it writes a placeholder.
func (c *fileCopies) add(file string) (name string, err error) {
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		content = []byte("absent_include: " + quote(absentMark+"this file"))
	} else if err != nil {
		return "", err
	}
	if name, err = c.nameOfCopy(file); err != nil {
		return "", err
	}
	c.originals[name] = file
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return "", err
	}
	return name, os.WriteFile(name, content, 0o600)
}

func (c *fileCopies) nameOfCopy(file string) (string, error) {
	absolute, err := filepath.Abs(file)
	return filepath.Join(c.root, absolute[len(filepath.VolumeName(absolute)):]), err
}

// token is a value with its place in a file, as the parser returns it. Values inside an environment
// variable are not tokens.
type token interface {
	Value() any
	Line() int
	SourceFile() string
	IsUsedVariable() bool
}

// unwrap returns the value of a token, or v itself.
func unwrap(v any) any {
	if t, ok := v.(token); ok {
		return t.Value()
	}
	return v
}

// isVariable reports whether another entry refers to v.
func isVariable(v any) bool {
	t, ok := v.(token)
	return ok && t.IsUsedVariable()
}

// hasPlaceholder reports whether v is a placeholder, or contains one.
func hasPlaceholder(v any) bool {
	switch v := unwrap(v).(type) {
	case string:
		return strings.HasPrefix(v, absentMark)
	case []any:
		return slices.ContainsFunc(v, hasPlaceholder)
	case map[string]any:
		return slices.ContainsFunc(slices.Collect(maps.Values(v)), hasPlaceholder)
	}
	return false
}

// quote returns a string in the syntax of the file.
func quote(s string) string { return `"` + escapes.Replace(s) + `"` }

var escapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`, "\t", `\t`)

// quoteKey returns a key in the syntax of the file. Keys have no escapes.
func quoteKey(key string) string {
	if strings.Contains(key, `"`) {
		return "'" + key + "'"
	}
	return `"` + key + `"`
}
