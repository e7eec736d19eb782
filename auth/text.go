package auth

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// maxFile limits the size of a file, in bytes. A configuration file with 10,000 users has about 1 MB.
const maxFile = 64 << 20

// ReadFile reads a file with a token, a seed or certificates, for a [Method] of your own. It returns
// text as UTF-8 without a byte order mark. UTF-16 is converted if it has that mark, as Windows writes it.
// All other content is returned unchanged, including spaces and line ends at the end. A file of more than
// 64 MiB is an error.
func ReadFile(path string) ([]byte, error) {
	return readFile(path, errors.New("is it the right file?"))
}

// readFile does the same as ReadFile. If the file is too long, the error wraps the argument tooLong.
func readFile(path string, tooLong error) ([]byte, error) {
	if isContent(path) {
		return nil, errContent
	}
	f, err := open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	defer clear(text) // it may be a secret
	if err == nil && len(text) > maxFile {
		err = fmt.Errorf("%s: more than %d bytes: %w", path, maxFile, tooLong)
	}
	if err != nil {
		return nil, err
	}
	return decode(text)
}

// errContent is returned if a path is really the content of a file. Its text does not contain that
// content, which may be a secret.
var errContent = errors.New("want the path of a file, not its content; write the content to a file that only you can read")

// isContent reports whether a path is really the content of a file: a seed, a JWT, credentials, or a
// key or certificate in PEM. People pass these by mistake, from environment variables. An error with
// such a path would reveal the secret.
func isContent(path string) bool {
	text := strings.TrimSpace(path)
	isFileText := strings.ContainsAny(text, "\r\n") || strings.Contains(text, "-----BEGIN")
	isJWT := strings.HasPrefix(text, "eyJ") && strings.Count(text, ".") == 2
	return isFileText || isJWT || strings.HasPrefix(text, "data:") || looksLikeSeed.MatchString(text)
}

// looksLikeSeed matches a seed, even if it lacks some letters or has too many.
var looksLikeSeed = regexp.MustCompile(`^["']?[A-Z2-7]{50,70}["']?$`)

// pathForLog returns a path for an error or a log. If the path is really a secret, the result does not
// contain it.
func pathForLog(path string) string {
	if isContent(path) {
		return "that was given"
	}
	return path
}

// open opens a file. If there is no file with that name, it expands a leading ~ and $NAME, as nats.go
// does, because no shell expands a path from a configuration file. If the file is still missing and a
// variable in the path is not set, the error names that variable.
func open(path string) (*os.File, error) {
	f, err := os.Open(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	unset := ""
	full := os.Expand(path, func(name string) string {
		value, ok := os.LookupEnv(name)
		if !ok {
			unset = name
		}
		return value
	})
	if rest, ok := strings.CutPrefix(full, "~"); ok {
		if home, err := os.UserHomeDir(); err == nil {
			full = filepath.Join(home, rest)
		}
	}
	if full != path && full != "" {
		f, err = os.Open(full)
	}
	if unset != "" && errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%s: the variable %s is not set: %w", path, unset, fs.ErrNotExist)
	}
	return f, err
}

// decode returns a copy of text without its byte order mark. After the mark of UTF-16, the copy is in UTF-8.
func decode(text []byte) ([]byte, error) {
	// Two bytes become at most three. transform.Bytes would grow its buffer, and leave a copy of a secret in memory.
	decoded := make([]byte, (len(text)+1)/2*3)
	n, _, err := unicode.BOMOverride(transform.Nop).Transform(decoded, text, true)
	return decoded[:n], err
}
