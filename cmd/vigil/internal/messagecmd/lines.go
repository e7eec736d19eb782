package messagecmd

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"sync"
	"time"
	"unicode/utf16"
	"unicode/utf8"
)

// lineBuffer is the first size of the buffer for lines. It is large, because each read waits for another goroutine.
const lineBuffer = 64 << 10

// lines returns a function that returns the next line of the input, and io.EOF after the last one.
func lines(in input) func() ([]byte, error) {
	var scanner *bufio.Scanner
	return func() ([]byte, error) {
		isFirst := scanner == nil
		if isFirst {
			scanner = bufio.NewScanner(in.text())
			scanner.Buffer(make([]byte, lineBuffer), maxInput)
		}
		if scanner.Scan() {
			if isFirst {
				in.checkFirstLine(scanner.Bytes())
			}
			return scanner.Bytes(), nil
		}
		if err := scanner.Err(); err != nil {
			return nil, fmt.Errorf("read standard input: %w", err)
		}
		return nil, io.EOF
	}
}

// checkFirstLine warns of a file that is probably misread. It corrects nothing, because a payload may have any bytes.
func (in input) checkFirstLine(line []byte) {
	switch {
	case bytes.ContainsRune(line, 0):
		in.note(time.Now(), "warning: the first line has zero bytes, as in UTF-16 without a byte order mark; if it is text, save it as UTF-8")
	case bytes.ContainsRune(line, '\r'):
		in.note(time.Now(), "warning: a CR without LF does not end a line, and stays in the message; save the file with LF or CRLF")
	}
}

// text returns the input without its byte order mark. After the mark of UTF-16, it converts the input to UTF-8.
func (in input) text() io.Reader {
	r := bufio.NewReaderSize(in.reader(), lineBuffer)
	onInvalid := sync.OnceFunc(func() {
		in.note(time.Now(), "warning: the input has invalid UTF-16, which is sent as U+FFFD; check whether the file is damaged")
	})
	switch readByteOrderMark(r) {
	case markUTF16LE:
		return &utf16Reader{source: r, order: binary.LittleEndian, onInvalid: onInvalid}
	case markUTF16BE:
		return &utf16Reader{source: r, order: binary.BigEndian, onInvalid: onInvalid}
	}
	return r
}

// The byte order marks.
const (
	markUTF8    = "\xef\xbb\xbf"
	markUTF16LE = "\xff\xfe"
	markUTF16BE = "\xfe\xff"
)

// readByteOrderMark removes the mark from r, and returns it, or "". It never waits for input after a line end.
func readByteOrderMark(r *bufio.Reader) string {
	for n := 1; n <= len(markUTF8); n++ {
		start, err := r.Peek(n) // the next read returns the error again
		if err != nil || start[n-1] == '\n' {
			break
		}
		switch mark := string(start); mark {
		case markUTF8, markUTF16LE, markUTF16BE:
			_, _ = r.Discard(n) // cannot fail after Peek
			return mark
		}
	}
	return ""
}

// utf16Reader converts UTF-16 to UTF-8. A Read waits only for one character, so that a line from a pipe is not delayed.
type utf16Reader struct {
	source    *bufio.Reader
	order     binary.ByteOrder
	onInvalid func()
	decoded   bytes.Buffer
}

// Sizes in UTF-16, in bytes. A character is one code unit, or a pair of surrogates.
const (
	unitSize = 2
	pairSize = 4
)

func (u *utf16Reader) Read(p []byte) (int, error) {
	for u.decoded.Len() == 0 || u.source.Buffered() >= pairSize {
		r, size, err := u.peekRune()
		if err != nil {
			return 0, err
		}
		_, _ = u.source.Discard(size) // cannot fail after Peek
		u.decoded.WriteRune(r)
	}
	return u.decoded.Read(p)
}

// peekRune returns the next character, and its size in the source.
func (u *utf16Reader) peekRune() (r rune, size int, err error) {
	unit, err := u.source.Peek(unitSize)
	switch {
	case err == io.EOF && len(unit) > 0:
		u.onInvalid()
		return utf8.RuneError, len(unit), nil
	case err != nil:
		return 0, 0, err
	}
	r = rune(u.order.Uint16(unit))
	if !utf16.IsSurrogate(r) {
		return r, unitSize, nil
	}
	if pair, err := u.source.Peek(pairSize); err == nil {
		r = utf16.DecodeRune(r, rune(u.order.Uint16(pair[unitSize:])))
		if r != utf8.RuneError {
			return r, pairSize, nil
		}
	}
	u.onInvalid()
	return utf8.RuneError, unitSize, nil
}
