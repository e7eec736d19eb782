//go:build slow

package tutorial_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"vigil/internal/testenv"
)

// root is the directory of the module.
const root = "../../.."

var fenced = regexp.MustCompile("(?ms)^```(\\w+)\n(.*?)^```")

// page has the blocks of a page that the test has not used yet.
type page struct {
	t      *testing.T
	blocks [][]string // the matches of fenced
}

// readPage returns the blocks after a heading.
func readPage(t *testing.T, name, heading string) *page {
	whole := testenv.MustGet[[]byte](t)(os.ReadFile(filepath.Join(root, name)))
	_, text, found := strings.Cut(string(whole), heading)
	if !found {
		t.Fatalf("%s has no heading %q", name, heading)
	}
	return &page{t: t, blocks: fenced.FindAllStringSubmatch(text, -1)}
}

// next returns the lines of the next block, which must be in this language.
func (p *page) next(language string) []string {
	p.t.Helper()
	if len(p.blocks) == 0 || p.blocks[0][1] != language {
		p.t.Fatalf("the page's next block is not %s: %q", language, p.blocks)
	}
	text := p.blocks[0][2]
	p.blocks = p.blocks[1:]
	return strings.Split(strings.TrimSuffix(text, "\n"), "\n")
}

// number matches a message ID, a count such as "1 message", a time of day, or a duration with its unit.
var number = regexp.MustCompile(`([\da-f-]{36}|\d[\d.:]*( ?m?s\b| messages?)?)`)

// like returns a pattern for a line of output. Its numbers may differ.
func like(line string) *regexp.Regexp {
	parts := number.Split(strings.TrimSpace(line), -1)
	for i, part := range parts {
		parts[i] = regexp.QuoteMeta(part)
	}
	return regexp.MustCompile(strings.Join(parts, number.String()))
}
