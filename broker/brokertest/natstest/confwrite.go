package natstest

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// confWriter turns parsed entries into a configuration file again, because nats-server makes its options
// only from a file. It remembers where each line is from, for the errors.
type confWriter struct {
	originals map[string]string // from parseFile
	lines     []string
	places    []string // of each line, such as "nats.conf:7"
	place     string   // of the value that is being written
	absent    []error  // the placeholders that were written
}

// writeEntries writes the entries of a map.
func (w *confWriter) writeEntries(entries map[string]any) {
	var references, others []string
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		switch v := entries[key]; {
		case !isVariable(v):
			others = append(others, key)
		case !hasPlaceholder(v): // each use of a variable has its value, and reports what is absent
			w.writeValue(quoteKey(key)+": ", v)
			references = append(references, "$"+key)
		}
	}
	// nats-server accepts an unknown key only if it is used as a variable. So use these keys in an entry that
	// the next one overwrites.
	if len(references) > 0 && len(others) > 0 {
		w.writeLine(quoteKey(others[0]) + ": [" + strings.Join(references, ", ") + "]")
	}
	for _, key := range others {
		w.writeValue(quoteKey(key)+": ", entries[key])
	}
}

// writeValue writes prefix and v, beginning on a new line.
func (w *confWriter) writeValue(prefix string, v any) {
	if t, ok := v.(token); ok {
		w.place = fmt.Sprintf("%s:%d", w.originals[t.SourceFile()], t.Line())
	}
	switch v := unwrap(v).(type) {
	case map[string]any:
		w.writeLine(prefix + "{")
		w.writeEntries(v)
		w.writeLine("}")
	case []any:
		w.writeLine(prefix + "[")
		for _, element := range v {
			w.writeValue("", element)
		}
		w.writeLine("]")
	case string:
		if what, ok := strings.CutPrefix(v, absentMark); ok {
			w.absent = append(w.absent, fmt.Errorf("%s: the test needs %s, which does not exist", w.place, what))
		}
		w.writeLine(prefix + quote(v))
	case float64:
		text := strconv.FormatFloat(v, 'f', -1, 64)
		if !strings.Contains(text, ".") {
			text += ".0"
		}
		w.writeLine(prefix + text)
	case time.Time:
		w.writeLine(prefix + v.Format("2006-01-02T15:04:05Z"))
	default: // an integer or a boolean
		w.writeLine(prefix + fmt.Sprint(v))
	}
}

func (w *confWriter) writeLine(line string) {
	w.lines = append(w.lines, line)
	w.places = append(w.places, w.place)
}

// text returns the file. It fails if a value in it is absent on this machine.
func (w *confWriter) text() ([]byte, error) {
	return []byte(strings.Join(w.lines, "\n") + "\n"), errors.Join(w.absent...)
}

// withOriginalPlaces returns an error of nats-server about the written file, with the places in the original
// files.
func (w *confWriter) withOriginalPlaces(err error, file string) error {
	place := regexp.MustCompile(regexp.QuoteMeta(file) + `:(\d+):\d+`)
	return errors.New(place.ReplaceAllStringFunc(err.Error(), func(found string) string {
		line, _ := strconv.Atoi(place.FindStringSubmatch(found)[1])
		if line < 1 || line > len(w.places) {
			return found
		}
		return w.places[line-1]
	}))
}
