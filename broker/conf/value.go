package conf

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"vigil/internal/base/units"
)

// value parses the value of a key.
func (p *parser) value(key string) (*node, error) {
	switch p.peek() {
	case '{', '[':
		if p.depth++; p.depth > maxDepth {
			return nil, p.errorf(key, "more than %d nested lists and maps", maxDepth)
		}
		defer func() { p.depth-- }()
		if p.peek() == '[' {
			return p.list(key)
		}
		n := &node{position: p.position}
		p.advance(1)
		t := newTable()
		n.value = t
		p.scopes = append(p.scopes, t)
		err := p.entries(t, n.line)
		p.scopes = p.scopes[:len(p.scopes)-1]
		return n, err
	case '(':
		return p.block(key)
	}
	return p.scalar(key)
}

// list parses values in brackets, separated by commas or line ends.
func (p *parser) list(key string) (*node, error) {
	n := &node{position: p.position}
	p.advance(1)
	var values []*node
	for {
		p.skipSpace(true)
		switch p.peek() {
		case 0:
			return nil, p.errorAt(n.line, key, "[ is not closed")
		case ']':
			p.advance(1)
			n.value = values
			return n, nil
		case ',':
			return nil, p.errorf(key, "want a value before the comma")
		}
		v, err := p.value(key)
		if err != nil {
			return nil, err
		}
		values = append(values, v)
		p.skipSpace(false)
		switch p.peek() {
		case ',':
			p.advance(1)
		case 0, ']', '\n', '\r', '#':
		default:
			if !p.comment() {
				return nil, p.errorf(key, "want a comma or ] after a value of the list")
			}
		}
	}
}

// block parses the text between ( and a line that has only ).
func (p *parser) block(key string) (*node, error) {
	end := strings.Index(p.rest, "\n)\n")
	if end < 0 && strings.HasSuffix(p.rest, "\n)") { // the last line of a file may have no line end
		end = len(p.rest) - len("\n)")
	}
	if end < 0 {
		return nil, p.errorf(key, "( is not closed; want a line with only )")
	}
	n := &node{position: p.position, value: p.rest[1 : end+1]}
	p.advance(end + 2)
	return n, nil
}

// rawText parses a quoted string or an unquoted word. plain is true for a word without a backslash: it
// may also be a number, a boolean, a time or a variable.
func (p *parser) rawText(key string) (text string, plain bool, err error) {
	switch p.peek() {
	case '\'':
		end := strings.IndexByte(p.rest[1:], '\'')
		if end < 0 {
			return "", false, p.errorf(key, "' is not closed")
		}
		return strings.Trim(p.advance(end+2), "'"), false, nil
	case '"':
		p.advance(1)
		text, _, err = p.scanText(key, true)
		return text, false, err
	}
	return p.scanText(key, false)
}

// scalar parses a value that is not a list, map or block.
func (p *parser) scalar(key string) (*node, error) {
	n := &node{position: p.position}
	text, plain, err := p.rawText(key)
	if err != nil {
		return nil, err
	}
	n.value = text
	if !plain {
		return n, nil
	}
	if strings.ContainsAny(text, "“”„‘’«»") {
		p.warn(key, `the curly quotes are part of the value; to quote it, use " or '`)
	}
	if name, ok := strings.CutPrefix(text, "$"); ok && !isHash(text) {
		return p.variable(key, name, n.line)
	}
	if n.value, err = parseWord(text); err != nil {
		return nil, p.errorAt(n.line, key, "%v", err)
	}
	return n, nil
}

// escapes are the characters allowed after a backslash, and what they mean. There is also \x with two
// hexadecimal digits.
var escapes = map[byte]string{'t': "\t", 'n': "\n", 'r': "\r", '"': `"`, '\\': `\`}

// scanText parses text up to the closing quote or, without quotes, up to a space or another character
// that ends a word. plain is true if it had no backslash.
func (p *parser) scanText(key string, inQuotes bool) (text string, plain bool, err error) {
	ends := " \t\r\n,;]}'\\"
	if inQuotes {
		ends = `"\`
	}
	opened := p.line
	var b strings.Builder
	for plain = true; ; {
		end := strings.IndexAny(p.rest, ends)
		if end < 0 && inQuotes {
			return "", false, p.errorAt(opened, key, `" is not closed`)
		}
		if end < 0 {
			end = len(p.rest)
		}
		b.WriteString(p.advance(end))
		if p.peek() != '\\' {
			if inQuotes || p.peek() == '\'' { // skip the quote that ends the text
				p.advance(1)
			}
			return b.String(), plain, nil
		}
		plain = false
		if len(p.rest) >= 4 && p.rest[1] == 'x' {
			if octet, err := strconv.ParseUint(p.rest[2:4], 16, 8); err == nil {
				b.WriteByte(byte(octet))
				p.advance(4)
				continue
			}
		}
		if len(p.rest) < 2 || escapes[p.rest[1]] == "" {
			return "", false, p.errorf(key, `after a backslash want one of t n r " \ or x with two hexadecimal digits; put Windows paths in single quotes`)
		}
		b.WriteString(escapes[p.rest[1]])
		p.advance(2)
	}
}

var (
	bcryptHash   = regexp.MustCompile(`^\$2[abxy]\$`)
	integer      = regexp.MustCompile(`^(-?\d+)(?:([kmgtpeKMGTPE])([bBiI]*))?$`)
	float        = regexp.MustCompile(`^-?\d+\.\d+$`)
	address      = regexp.MustCompile(`^\d+\.\d+\.[\d.:-]*$`)
	timestamp    = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$`)
	looksNumeric = regexp.MustCompile(`^(-|\.|\d+[-.])`)
)

// isHash reports whether text is a bcrypt hash. Like a variable, a hash begins with $.
func isHash(text string) bool { return bcryptHash.MatchString(text) }

var (
	errLooksNumeric = errors.New("put double quotes around text that starts like a number or a date")
	errTooLarge     = errors.New("the number is too large; if it is text, put double quotes around it")
)

// isInvisible reports whether r looks like a space or like nothing, but is not an ASCII space. Text
// that was copied from a web page may contain such characters.
func isInvisible(r rune) bool {
	return r > unicode.MaxASCII && (unicode.IsSpace(r) || unicode.Is(unicode.Cf, r))
}

// parseWord converts a word without quotes to a boolean, a number, a time or a string. Its errors do
// not quote the word, because it may be a secret.
func parseWord(text string) (any, error) {
	if n := strings.IndexFunc(text, isInvisible); n >= 0 {
		r, _ := utf8.DecodeRuneInString(text[n:])
		return nil, fmt.Errorf("the value contains an invisible character (%U); replace it by a normal space, or delete it", r)
	}
	switch strings.ToLower(text) {
	case "true", "yes", "on":
		return true, nil
	case "false", "no", "off":
		return false, nil
	}
	if !utf8.ValidString(text) {
		return nil, errors.New("want text in UTF-8")
	}
	if text == "" || !strings.Contains("0123456789-.", text[:1]) { // most words: the patterns below are slow
		return text, nil
	}
	if m := integer.FindStringSubmatch(text); m != nil {
		return parseSize(m[1], m[2]+m[3])
	}
	switch {
	case float.MatchString(text):
		f, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return nil, errTooLarge
		}
		return f, nil
	case timestamp.MatchString(text):
		t, err := time.Parse(time.RFC3339, text)
		if err != nil {
			return nil, errors.New("invalid date")
		}
		return t, nil
	case looksNumeric.MatchString(text) && !address.MatchString(text):
		return nil, errLooksNumeric
	}
	return text, nil
}

// parseSize returns an integer with a unit. For "8KB", the arguments are "8" and "KB".
func parseSize(number, unit string) (int64, error) {
	n, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return 0, errTooLarge
	}
	size, err := units.Scale(n, unit)
	if errors.Is(err, units.ErrRange) {
		return 0, errTooLarge
	}
	return size, err
}

// sizeOf returns a value as a size in bytes. In a quoted string, K means 1024 and not 1000, and "" is 0.
func sizeOf(value any) (n int64, ok bool) {
	text, quoted := value.(string)
	if !quoted {
		n, ok = value.(int64)
		return n, ok
	}
	if text == "" {
		return 0, true
	}
	m := integer.FindStringSubmatch(strings.ReplaceAll(text, " ", ""))
	if m == nil {
		return 0, false
	}
	unit := m[2]
	if unit != "" {
		unit += cmp.Or(m[3], "B")
	}
	size, err := parseSize(m[1], unit)
	return size, err == nil
}

// variable returns the value of $name: a key above, or else an environment variable.
func (p *parser) variable(key, name string, line int) (*node, error) {
	for _, scope := range slices.Backward(p.scopes) {
		if n := scope.values[name]; n != nil {
			n.used = true
			return &node{position: position{p.file, line}, value: n.value}, nil
		}
	}
	if n := p.envValues[name]; n != nil {
		return &node{position: position{p.file, line}, value: n.value}, nil
	}
	text, ok := p.env(name)
	switch {
	case !ok:
		return nil, p.errorAt(line, key, "$%s is neither a key defined above nor an environment variable", name)
	case slices.Contains(p.envNames, name):
		return nil, p.errorAt(line, key, "$%s refers to itself", name)
	}
	// Parse the variable's text like a value in the file: it may be a number or a list, for example.
	inner := &parser{sources: p.sources, position: position{p.file, line}, rest: text, envNames: append(slices.Clone(p.envNames), name), depth: p.depth}
	n, err := inner.value(key)
	if inner.skipSpace(true); err != nil || inner.rest != "" {
		return nil, p.errorAt(line, key, "the environment variable %s is not a valid value; if it has spaces, brackets or quotes, put double quotes around it, inside the variable", name)
	}
	n.line, p.envValues[name] = line, n
	return n, nil
}
