package messagecmd

import (
	"encoding/binary"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"unicode/utf16"
)

// The byte order marks.
const (
	markUTF8    = "\xef\xbb\xbf"
	markUTF16LE = "\xff\xfe"
	markUTF16BE = "\xfe\xff"
)

func inUTF16(order binary.AppendByteOrder, text string) string {
	var encoded []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		encoded = order.AppendUint16(encoded, unit)
	}
	return string(encoded)
}

func TestLinesOfSavedFiles(t *testing.T) {
	const text = "\ufeffä😀\r\n\r\n\u010a\u0a01" // in UTF-16, the last two characters contain the byte of LF
	decoded := []string{"ä😀", "", "\u010a\u0a01"}
	long := strings.Repeat("😀", lineBuffer/2)
	for name, tc := range map[string]struct {
		file string
		want []string
	}{
		"UTF-8":               {text, decoded},
		"UTF-16":              {inUTF16(binary.LittleEndian, text), decoded},
		"big-endian":          {inUTF16(binary.BigEndian, text), decoded},
		"long line":           {inUTF16(binary.LittleEndian, "\ufeff"+long), []string{long}},
		"only a mark":         {markUTF8, nil},
		"part of a mark":      {"\xef\xbb", []string{"\xef\xbb"}},
		"Latin-1":             {"\xff\xe4\n", []string{"\xff\xe4"}},
		"binary after a mark": {markUTF8 + "\xff\x00\x80\n", []string{"\xff\x00\x80"}},
		"only CR":             {"a\rb\r", []string{"a\rb"}},
		"no mark":             {"a\x00\n\x00", []string{"a\x00", "\x00"}},
		"cut off":             {markUTF16LE + "a\x00b", []string{"a\ufffd"}},
		"lone surrogates":     {markUTF16LE + "\x00\xd8\n\x00\x00\xd8", []string{"\ufffd", "\ufffd"}},
	} {
		for _, r := range []io.Reader{strings.NewReader(tc.file), iotest.OneByteReader(strings.NewReader(tc.file))} {
			got := all(t, lines(input{reader: func() io.Reader { return r }}))
			if !slices.Equal(got, tc.want) {
				t.Errorf("%s: got %.40q, want %.40q", name, got, tc.want)
			}
		}
	}
}

// A wait for more input would be a deadlock, which fails in virtual time.
func TestLineNeedsNoLaterInput(t *testing.T) {
	for typed, want := range map[string]string{
		"\n": "", "a\n": "a", "\xef\n": "\xef", markUTF8 + "\n": "",
		markUTF16LE + "a\x00\n\x00": "a", markUTF16BE + "\x00a\x00\n\xd8\x3d": "a",
	} {
		synctest.Test(t, func(t *testing.T) {
			r, w := io.Pipe()
			defer r.Close()
			go io.WriteString(w, typed)
			got, err := lines(input{reader: func() io.Reader { return r }})()
			if string(got) != want || err != nil {
				t.Errorf("%q: got %q (error %v), want %q", typed, got, err, want)
			}
		})
	}
}

// After each read, the test writes line ends over the bytes that were searched. A second search would find them.
func TestLongLineIsSearchedOnce(t *testing.T) {
	var s lineSplitter
	for read := range 5 {
		data := strings.Repeat("\n", 10*read) + strings.Repeat("x", 10)
		if advance, _, _ := s.split([]byte(data), false); advance != 0 {
			t.Fatalf("read %d: earlier bytes are searched again", read)
		}
	}
	long := strings.Repeat("x", 50)
	for _, want := range []string{long, "short"} {
		if _, got, _ := s.split([]byte(want+"\n"), false); string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
