package conf

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	stock "github.com/nats-io/nats-server/v2/conf"

	"vigil/internal/testenv"
)

// plain converts a value to the types of nats-server's parser.
func plain(v any) any {
	switch v := v.(type) {
	case *table:
		m := make(map[string]any)
		for name, n := range v.values {
			m[name] = plain(n.value)
		}
		return m
	case []*node:
		list := make([]any, 0)
		for _, n := range v {
			list = append(list, plain(n.value))
		}
		return list
	}
	return v
}

// reading returns sources that read these files, by name, and no others.
func reading(files map[string]string) *sources {
	s := newSources()
	s.read = func(path string) ([]byte, error) {
		text, ok := files[path]
		if !ok {
			return nil, fmt.Errorf("open %s: no such file", path)
		}
		return []byte(text), nil
	}
	return s
}

func parse(text string) (map[string]any, error) {
	t, err := reading(map[string]string{"test.conf": text}).load("test.conf", nil)
	if err != nil {
		return nil, err
	}
	return plain(t).(map[string]any), nil
}

// Both parsers return the same values, and refuse the same files.
func TestGrammarLikeStock(t *testing.T) {
	testenv.NeedAll(t)
	t.Setenv("NUMBER", "5")
	t.Setenv("WORDS", `"two words"`)
	t.Setenv("AGAIN", "$NUMBER")
	for _, text := range []string{
		"a: 1", "a = 1", "a 1", "a\n1", "a: x", "a: 'x y'", `a: "x\ty\"\x41"`, `a: 'x\ty'`, `a: x\ty`, "'a b': 1", `"a": 1`,
		"a: TRUE\nb: yes\nc: off\nd: yesterday", "a: 1k\nb: 1KB\nc: 1mib\nd: -5k\ne: 2G", "a: 1.5\nb: -0.25", "a: 2020-01-01T00:00:00Z",
		"a: 127.0.0.1:4222\nb: 1.2.3", "a: 00x12\nb: 1ebx\nc: 5s", "a: nats://u:p@h:1/", "a: x#y\nb: x //y", "# c\na: 1 # d\n// e\nb: 2 // f",
		"a: 1, b: 2; c: 3\n", "a: x, b: y", "a {b: 1}", "a { b { c 1 } }\n", "a: {\n b: 1\n\n c: 2,\n}\n", "a: {b:\n1}", "a: {\n# x\nb: 1 # y\n}",
		"a: [1 , 2 ]", "a: [\n 1\n 2\n]", "a: [x, y,]", "a: []\nb: {}", "a: [{b: x}, {b: y}]", "a: [\n{b: x}\n{b: y} # z\n]", "a: [[x], [y]]",
		"{a: 1, \"b\": {\"c\": [\"d\", true]}}", "{\n\"a\": 1\n}\n", "a: 1\n}", "a: (\nx\n y\n)\n", "a: (x\n )\n)\nb: 1",
		"b: 1\na: $b", "b: 1\nc: {b: 2, d: $b}", "b: {x: 1}\nc: $b", "a: [$NUMBER , x]", "a: $AGAIN", "a: $WORDS", "a: $2a$11$abc", "a: é", "a: 1\r\nb: 2\r\n", "", "# x",
		"\ta:\t1\t\n", "a: 1\n\n\n\tb: 2",
		// Wrong.
		"a:\nb: 1", "a: $b", "a: 1 2", "a: x y", "a: [x", "a: {b: 1", "a: 'x", `a: "x`, `a: "\q"`, "a: (\nx\n", "a: [x,,y]", "a: [x;y]", "a: -x", "a: 1-2", "a: .5", "a: 1.5k",
		"a: {b: 1}{c: 2}", ": 1", "= 1", "a: {: 1}", "a: 99999999999999999999", "a: [x y]",
	} {
		want, err := stock.Parse(text)
		got, ours := parse(text)
		if (err == nil) != (ours == nil) || err == nil && !reflect.DeepEqual(got, want) {
			t.Errorf("%q:\n got %#v (%v)\nwant %#v (%v)", text, got, ours, want, err)
		}
	}
}

// Where nats-server's parser has bugs, this one follows nats-server's manual, or returns an error.
func TestGrammarBeyondStock(t *testing.T) {
	for text, want := range map[string]any{
		"a: [1,2]":               []any{int64(1), int64(2)}, // nats-server does not find the ] after a number
		"a: (\r\nx\r\n)\r\n":     "\nx\n",                   // blocks with Windows line ends
		"a: $2b$11$abc":          "$2b$11$abc",              // bcrypt hashes of other programs
		"a: 12E":                 nil,                       // nats-server overflows
		"a: 1kbb":                nil,                       // nats-server loses the key, and uses the next one
		"a: 1\n;b: 2":            nil,                       // nats-server has a key ";b"
		"a:":                     nil,                       // nats-server has an empty string
		"a: {b:}":                nil,                       // nats-server has a map b within a
		"a: 1 }\nb: 2":           nil,                       // } that closes nothing
		"{a: 1":                  nil,                       // { that is not closed
		strings.Repeat("a{", 99): nil,
	} {
		got, err := parse(text)
		if want == nil && err == nil || want != nil && !reflect.DeepEqual(got["a"], want) {
			t.Errorf("%q: got %#v (%v), want %#v", text, got, err, want)
		}
	}
}

// document generates a random configuration file. It varies spaces, quotes, comments and separators.
type document struct {
	strings.Builder
	r    *rand.Rand
	keys int
}

func (d *document) pick(of ...string) { d.WriteString(of[d.r.IntN(len(of))]) }

func (d *document) entries(depth int, separators ...string) {
	for range d.r.IntN(5) {
		d.pick("", " ", "\t", "\n", "# a: {\n", "// \"\n", "\r\n")
		d.keys++
		d.pick(fmt.Sprintf("k%d", d.keys), fmt.Sprintf("'k %d'", d.keys), fmt.Sprintf(`"k.%d"`, d.keys))
		d.pick(": ", "=", " ", " = ", ":\t")
		d.value(depth)
		d.pick(separators...)
	}
}

func (d *document) value(depth int) {
	switch kind := d.r.IntN(8); {
	case kind == 0 && depth > 0:
		d.WriteString("{")
		d.entries(depth-1, "\n", ",", ";", " \t\n", " # }\n", " // }\n", "\r\n")
		d.WriteString("}")
	case kind == 1 && depth > 0:
		d.WriteString("[")
		for range d.r.IntN(4) {
			d.pick("", " ", "\n", "# ]\n")
			d.value(depth - 1)
			d.pick(" ,", "\n", " \n", " , # x\n")
		}
		d.WriteString("]")
	case kind == 2 && d.keys > 1:
		fmt.Fprintf(d, "$k%d", 1+d.r.IntN(d.keys))
	default:
		d.pick("1", "-17", "4K", "3MB", "1gib", "2.5", "true", "No", "ON", "x", "a.b.>", "nats://h:1", "10.0.0.1", "10.0.0.1:80", "0x1f", "5m30s", "*.x",
			`"a b"`, `"\\\t\n\x2a"`, "'it is # \\ so'", `""`, "''", "é☂", `a\\b`, "2006-01-02T15:04:05Z", "$2a$10$xyz./")
	}
}

// Both parsers return the same values for a random valid file.
func FuzzGrammarLikeStock(f *testing.F) {
	for seed := range uint64(500) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		d := document{r: rand.New(rand.NewPCG(seed, 1))}
		d.entries(3, "\n", ", ", ";", " # }\n", "\r\n", "\t// x\n")
		want, err := stock.Parse(d.String())
		got, ours := parse(d.String())
		if (err == nil) != (ours == nil) || err == nil && !reflect.DeepEqual(got, want) {
			t.Errorf("%q:\n got %#v (%v)\nwant %#v (%v)", d.String(), got, ours, want, err)
		}
	})
}

// Read does not panic or hang on any text, and its errors have a position.
func FuzzRead(f *testing.F) {
	for _, text := range []string{
		"port: 4222\nauthorization { users: [{user: a, password: sesame}] }", "include other.conf\nlisten: ':1'", "include test.conf",
		"accounts: {A: {users: [{nkey: UX}], limits: {max_payload: 1k}}}\nsystem_account: A", "tls {cert_file: x, key_file: y}",
		"a: [[[[", "a: $a", "b: [$PATH]", "websocket { port: 80, no_tls: true }", "operator: eyJ", "resolver: {type: full, dir: .}",
		"\x00", "(\n", `"\x`, "a{b{c", "max_payload: 9E", "ping_interval: -1", "jetstream: enabled",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		files := map[string]string{"test.conf": text, "other.conf": "port: 1\ninclude test.conf"}
		file, err := reading(files).configuration("test.conf")
		if err == nil {
			if err := file.Broker.Validate(); err != nil {
				t.Errorf("%q: no error, and then %v", text, err)
			}
			return
		}
		if wrong, ok := errors.AsType[*Error](err); !ok || len(wrong.Problems) == 0 {
			t.Errorf("%q: %#v", text, err)
		}
	})
}
