package wire

//vigil:pure

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// headerVersion is the beginning of every header block.
const headerVersion = "NATS/1.0"

// Header has the headers of a message. Keys keep their case, and a key may have several values. A nil
// Header can be read, but not changed with Set and Add.
type Header map[string][]string

// Get returns the first value of key, or "". It prefers a key in the same case. Without such a key, it
// ignores the case, and uses the first matching key in sorted order.
func (h Header) Get(key string) string {
	if v := h[key]; len(v) > 0 {
		return v[0]
	}
	found := ""
	for k, v := range h {
		if len(v) > 0 && (found == "" || k < found) && strings.EqualFold(k, key) {
			found = k
		}
	}
	if found == "" {
		return ""
	}
	return h[found][0]
}

// Set replaces all values of key by value.
func (h Header) Set(key, value string) { h[key] = []string{value} }

// Add appends a value to key.
func (h Header) Add(key, value string) { h[key] = append(h[key], value) }

// Check returns an error for a key or value that cannot be sent, or that would arrive changed. A key
// must not be empty, or contain a colon, a space, a control character or a non-ASCII byte. A value must
// not contain a line end, or begin with a space or tab. All other headers arrive unchanged, except that
// keys without values are not sent.
func (h Header) Check() error {
	// The errors contain copies of keys and values. Without the copies, the compiler would move every header to the heap.
	for key, values := range h {
		if key == "" {
			return errors.New("wire: header with an empty key")
		}
		for i := range len(key) {
			if c := key[i]; c <= ' ' || c == ':' || c >= 0x7f {
				return fmt.Errorf("wire: header key %q: character %q is not allowed", strings.Clone(key), c)
			}
		}
		for _, v := range values {
			if strings.ContainsAny(v, "\r\n") {
				return fmt.Errorf("wire: header %s: value %q contains a line end", strings.Clone(key), strings.Clone(v))
			}
			if v != "" && isSpace(v[0]) {
				return fmt.Errorf("wire: header %s: value %q begins with a space or tab", strings.Clone(key), strings.Clone(v))
			}
		}
	}
	return nil
}

// AppendHeader appends h as a header block, with its keys in sorted order.
func AppendHeader(dst []byte, h Header) []byte {
	dst = append(dst, headerVersion+crlf...)
	var array [16]string // keeps the keys of ordinary messages off the heap
	keys := array[:0]
	for k := range h {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	for _, k := range keys {
		for _, v := range h[k] {
			dst = append(dst, k...)
			dst = append(dst, ": "...)
			dst = append(dst, v...)
			dst = append(dst, crlf...)
		}
	}
	return append(dst, crlf...)
}

// Status is the status in the first line of a header block, for example 503 for a request without
// responders.
type Status struct {
	// Code is 0 if the block has no status.
	Code        int
	Description string
}

// StatusNoResponders is the status for a request without responders.
const StatusNoResponders = 503

// ParseHeader decodes a header block. Lines end with CRLF or LF. Spaces before a value are skipped. The
// first empty line ends the block, and data after it is ignored.
//
// Servers pass headers on without checking them. So ParseHeader skips an invalid line or status, and returns
// the valid ones together with an error about the first problem. The Header is nil only if the first line
// does not have the version.
func ParseHeader(block []byte) (Header, Status, error) {
	first, rest, ok := cutLine(block)
	text, isHeader := strings.CutPrefix(string(first), headerVersion)
	if !ok || !isHeader {
		return nil, Status{}, fmt.Errorf("wire: header block %.40q: want a line with %s", block, headerVersion)
	}
	status, err := parseStatus(text)
	h := make(Header)
	for {
		line, more, found := cutLine(rest)
		if !found && err == nil {
			err = fmt.Errorf("wire: header block %.40q: no empty line at its end", block)
		}
		if !found || len(line) == 0 {
			return h, status, err
		}
		key, value, hasColon := strings.Cut(string(line), ":")
		if hasColon && key != "" {
			h.Add(key, strings.TrimLeft(value, " \t"))
		} else if err == nil {
			err = fmt.Errorf("wire: header line %.40q: want key: value", line)
		}
		rest = more
	}
}

// cutLine returns the first line of text without its line end, and the rest.
func cutLine(text []byte) (line, rest []byte, found bool) {
	line, rest, found = bytes.Cut(text, []byte("\n"))
	return bytes.TrimSuffix(line, []byte("\r")), rest, found
}

// parseStatus parses the first line after the version: "" or " 503[ text]".
func parseStatus(text string) (Status, error) {
	text = strings.Trim(text, " \t")
	if text == "" {
		return Status{}, nil
	}
	digits, description := text, ""
	if i := strings.IndexAny(text, " \t"); i >= 0 {
		digits, description = text[:i], strings.TrimLeft(text[i:], " \t")
	}
	code := parseSize([]byte(digits))
	if code < 0 {
		return Status{}, fmt.Errorf("wire: header status %.40q: not a number", text)
	}
	return Status{Code: code, Description: description}, nil
}

// FindHeader returns the first value of key in a header block, without parsing the whole block. It
// ignores the case of keys. If the first line has the version, the result is the same as that of ParseHeader and Get,
// unless the block has the key both in upper and lower case. The value is a part of block.
func FindHeader(block []byte, key string) (value []byte, found bool) {
	_, rest, ok := cutLine(block)
	for ok {
		var line []byte
		if line, rest, ok = cutLine(rest); !ok || len(line) == 0 {
			break
		}
		if len(line) > len(key) && line[len(key)] == ':' && strings.EqualFold(string(line[:len(key)]), key) {
			return bytes.TrimLeft(line[len(key)+1:], " \t"), true
		}
	}
	return nil, false
}

// RemoveHeader returns a copy of a header block without a key. It returns nil if neither another header nor a
// status is left. If the block does not have the key, RemoveHeader returns the block itself.
func RemoveHeader(block []byte, key string) []byte {
	if _, found := FindHeader(block, key); !found {
		return block
	}
	first, rest, _ := cutLine(block)
	kept, others := append(bytes.Clone(first), "\r\n"...), false
	for len(rest) > 0 {
		var line []byte
		if line, rest, _ = cutLine(rest); len(line) == 0 {
			break
		}
		if name, _, _ := bytes.Cut(line, []byte(":")); strings.EqualFold(string(name), key) {
			continue
		}
		kept, others = append(append(kept, line...), "\r\n"...), true
	}
	if !others && len(first) == len("NATS/1.0") {
		return nil
	}
	return append(kept, "\r\n"...)
}

// WithHeader returns a copy of the message in which a header has the given value.
func (o *Op) WithHeader(key, value string) Op {
	first, rest, found := cutLine(RemoveHeader(o.Header(), key))
	if !found { // no header, or an invalid block
		first, rest = []byte("NATS/1.0"), []byte("\r\n")
	}
	changed := *o
	// The new header is the first one: clients use the first value, and an invalid block can end anywhere.
	content := slices.Concat(first, []byte("\r\n"+key+": "+value+"\r\n"), rest)
	changed.HeaderLen = len(content)
	changed.Content = append(content, o.Content[o.HeaderLen:]...)
	changed.HeaderSizeText = strconv.AppendInt(nil, int64(changed.HeaderLen), 10)
	changed.SizeText = strconv.AppendInt(nil, int64(len(changed.Content)-len("\r\n")), 10)
	changed.Tail = nil // it has the old size and content
	return changed
}
