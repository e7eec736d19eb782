package conf

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// The grammar is that of nats-server. An entry is a key and its value, with =, : or a space between
// them. It ends with the line, a comma or a semicolon:
//
//	server_name: "north 1"       # a string needs quotes if it has spaces
//	max_payload = 8MB; debug on  # a number with a unit, and a boolean
//	tls { timeout: 2 }           # a map
//	users: [ {user: ann} ]       # a list
//	password: $PASS              # a variable: the key PASS above, or else an environment variable
//	include users.conf           # inserts the entries of another file
//	text (
//	a string with several lines
//	)
//
// Comments begin with # or //. A value can also be a time, such as 2026-01-02T15:04:05Z.

const (
	maxDepth    = 50 // nested lists and maps
	maxIncluded = 20 // nested includes
	maxFiles    = 1000
)

// position is a line of a file.
type position struct {
	file string
	line int
}

// node is a value: string, int64, float64, bool, time.Time, []*node or *table.
type node struct {
	position
	value any
	// used is set if a variable refers to this value. Its key may then be one that nats-server does not
	// know.
	used bool
}

// table is a map that keeps the order of the file.
type table struct {
	names  []string
	values map[string]*node
	// overridden has the earlier values of keys that are set twice.
	overridden []item
}

func newTable() *table { return &table{values: make(map[string]*node)} }

// sources reads a configuration file and the files that it includes.
type sources struct {
	read     func(path string) ([]byte, error) // reads a file
	env      func(name string) (string, bool)  // looks up an environment variable
	files    int                               // how many files were loaded
	warnings []Problem
	record   *filesRead // for File.Reread
	// envValues are the environment variables that were parsed, by name. Variables can refer to others, so
	// parsing one at each use could take exponential time.
	envValues map[string]*node
}

func newSources() *sources {
	record := newFilesRead()
	return &sources{read: record.read, env: os.LookupEnv, record: record, envValues: make(map[string]*node)}
}

// load parses a file. including are the files that include it, the outermost first.
func (s *sources) load(path string, including []string) (*table, error) {
	if s.files++; s.files > maxFiles {
		return nil, fmt.Errorf("more than %d files are included", maxFiles)
	}
	text, err := s.read(path)
	if err != nil {
		return nil, err
	}
	if i := slices.Index(text, 0); i >= 0 {
		return nil, fmt.Errorf("%s is not a text file, or is in UTF-16 without a byte order mark; save it as UTF-8", path)
	}
	p := &parser{sources: s, position: position{path, 1}, including: append(slices.Clone(including), path)}
	p.rest = strings.ReplaceAll(string(text), "\r\n", "\n")
	t, err := p.document()
	if err == nil {
		s.record.text[path], s.record.keyCounts[path] = string(text), len(t.names)
	}
	return t, err
}

// parser parses one file, or the value of an environment variable.
type parser struct {
	*sources
	position           // of rest
	rest      string   // the text that is not parsed yet
	including []string // the files that are being read, this one last
	scopes    []*table // the maps around the current position, the innermost last; for variables
	envNames  []string // environment variables that are being expanded, to detect loops
	depth     int      // of nested lists and maps
}

// errorf returns an error at the current line.
func (p *parser) errorf(key, format string, args ...any) error {
	return p.errorAt(p.line, key, format, args...)
}

func (p *parser) errorAt(line int, key, format string, args ...any) error {
	return &Error{[]Problem{{p.file, line, key, fmt.Sprintf(format, args...)}}}
}

func (p *parser) warn(key, text string) {
	p.warnings = append(p.warnings, Problem{p.file, p.line, key, text})
}

// peek returns the next character, 0 at the end.
func (p *parser) peek() rune {
	if p.rest == "" {
		return 0
	}
	r, _ := utf8.DecodeRuneInString(p.rest)
	return r
}

// advance skips n bytes and returns them.
func (p *parser) advance(n int) string {
	taken := p.rest[:n]
	p.rest = p.rest[n:]
	p.line += strings.Count(taken, "\n")
	return taken
}

// skipSpace skips spaces and tabs. If lines is true, it also skips comments and line ends.
func (p *parser) skipSpace(lines bool) {
	for p.rest != "" {
		r, size := utf8.DecodeRuneInString(p.rest)
		switch {
		case r == ' ' || r == '\t' || lines && unicode.IsSpace(r):
			p.advance(size)
		case lines && p.comment():
		default:
			return
		}
	}
}

// comment skips a comment, but not the end of its line. It reports whether there was one.
func (p *parser) comment() bool {
	if !strings.HasPrefix(p.rest, "#") && !strings.HasPrefix(p.rest, "//") {
		return false
	}
	end := strings.IndexAny(p.rest, "\r\n")
	if end < 0 {
		end = len(p.rest)
	}
	p.advance(end)
	return true
}

// document parses a file. As in JSON, braces may enclose the whole file.
func (p *parser) document() (*table, error) {
	t := newTable()
	p.scopes = []*table{t}
	for {
		p.skipSpace(true)
		switch p.peek() {
		case 0:
			return t, nil
		case '{':
			line := p.line
			p.advance(1)
			if err := p.entries(t, line); err != nil {
				return nil, err
			}
		case '}':
			p.advance(1)
			if p.skipSpace(true); p.rest != "" {
				return nil, p.errorf("", "} without {")
			}
			p.warn("", "the last } has no matching {")
		default:
			if err := p.entry(t, false); err != nil {
				return nil, err
			}
		}
	}
}

// entries parses the entries of a map up to its closing brace. opened is the line of the opening brace,
// for errors.
func (p *parser) entries(t *table, opened int) error {
	for {
		p.skipSpace(true)
		switch p.peek() {
		case 0:
			return p.errorAt(opened, "", "{ is not closed")
		case '}':
			p.advance(1)
			return nil
		}
		if err := p.entry(t, true); err != nil {
			return err
		}
	}
}

// entry parses a key, its value, and the character that ends the entry.
func (p *parser) entry(t *table, inBraces bool) error {
	start := p.line
	key, quoted, err := p.key()
	if err != nil {
		return err
	}
	if !quoted && strings.EqualFold(key, "include") && (p.peek() == ' ' || p.peek() == '\t') {
		if err := p.include(t); err != nil {
			return err
		}
		return p.endOfEntry("include", inBraces)
	}
	p.skipSpace(true)
	if r := p.peek(); r == '=' || r == ':' {
		p.advance(1)
		p.skipSpace(inBraces) // in braces, the value may begin on a later line
	}
	switch p.peek() {
	case 0, '\n', '\r', '}', ',', ';':
		if len(p.envNames) == 0 { // in an environment variable, no value means ""
			return p.errorAt(start, key, "has no value")
		}
	}
	value, err := p.value(key)
	if err != nil {
		return err
	}
	value.line = start
	if t.set(key, value) {
		p.warnings = append(p.warnings, Problem{p.file, start, key, "set twice; this value is used"})
	}
	return p.endOfEntry(key, inBraces)
}

// set sets the value of a key. It reports whether the key had one already.
func (t *table) set(key string, value *node) (replaced bool) {
	if old := t.values[key]; old != nil {
		t.overridden = append(t.overridden, item{key, old})
	}
	t.values[key] = value
	if replaced = len(t.values) == len(t.names); !replaced {
		t.names = append(t.names, key)
	}
	return replaced
}

// key parses a key, with or without quotes.
func (p *parser) key() (key string, quoted bool, err error) {
	if r := p.peek(); r == '"' || r == '\'' {
		end := strings.IndexByte(p.rest[1:], byte(r))
		if end < 0 {
			return "", true, p.errorf("", "%c is not closed", r)
		}
		return strings.Trim(p.advance(end+2), string(r)), true, nil
	}
	end := strings.IndexFunc(p.rest, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune("=:{}[],;\"'", r) })
	if end < 0 {
		end = len(p.rest)
	}
	if end == 0 {
		return "", false, p.errorf("", "want a key, found %q", p.peek())
	}
	return p.advance(end), false, nil
}

// endOfEntry skips the comma or semicolon that ends an entry. It returns an error if other text follows
// the value.
func (p *parser) endOfEntry(key string, inBraces bool) error {
	p.skipSpace(false)
	switch p.peek() {
	case 0, '\n', '\r', '#':
		return nil
	case ',', ';':
		p.advance(1)
		return nil
	case '}': // entries or document parses it
		if inBraces || len(p.scopes) == 1 {
			return nil
		}
	}
	if p.comment() {
		return nil
	}
	return p.errorf(key, "unexpected text after the value; put double quotes around text with spaces, brackets or quotes")
}

// include adds the entries of an included file to t.
func (p *parser) include(t *table) error {
	p.skipSpace(false)
	line := p.line
	path, _, err := p.rawText("include")
	if err != nil {
		return err
	}
	if path == "" {
		return p.errorAt(line, "include", "want a file name")
	}
	if !filepath.IsAbs(path) {
		path = filepath.Join(filepath.Dir(p.file), path)
	}
	if slices.Contains(p.including, path) {
		return p.errorAt(line, "include", "%s includes itself", path)
	}
	if len(p.including) >= maxIncluded {
		return p.errorAt(line, "include", "more than %d nested includes", maxIncluded)
	}
	included, err := p.load(path, p.including)
	if e, ok := err.(*Error); ok {
		return e // it names the position in the included file
	}
	if err != nil {
		return p.errorAt(line, "include", "%v", err)
	}
	t.overridden = append(t.overridden, included.overridden...)
	for _, key := range included.names {
		if t.set(key, included.values[key]) {
			p.warnings = append(p.warnings, Problem{p.file, line, "include", key + " is set twice; the value in " + path + " is used"})
		}
	}
	return nil
}
