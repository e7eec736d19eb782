package subject

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestMapping(t *testing.T) {
	for _, c := range []struct{ from, to, subject, want string }{
		{"a", "b", "a", "b"},
		{"orders.*.new", "new.$1", "orders.eu.new", "new.eu"},
		{"*.*", "$2.$1", "a.b", "b.a"},
		{"*.*", "x.*.*", "a.b", "x.a.b"},
		{"*.*", "{{wildcard(2)}}.{{ Wildcard( 1 ) }}", "a.b", "b.a"},
		{"a.>", "b.>", "a.x.y", "b.x.y"},
		{">", "all.>", "x.y", "all.x.y"},
		{"a.*.>", "$1.>", "a.x.y.z", "x.y.z"},
		{"a.*", "b", "a.x", "b"},
		{"$JS.API.>", "$JS.hub.API.>", "$JS.API.INFO", "$JS.hub.API.INFO"},
	} {
		m, err := NewMapping(c.from, c.to)
		if err != nil {
			t.Errorf("from %q to %q: %v", c.from, c.to, err)
			continue
		}
		if got := convert(m, c.subject); got != c.want || !Match(m.Pattern(), got) {
			t.Errorf("from %q to %q: %q becomes %q, want %q, which matches %q", c.from, c.to, c.subject, got, c.want, m.Pattern())
		}
	}
	for _, c := range []struct{ from, to, want string }{
		{"a.*", "$2", "not one of the 1 wildcards"},
		{"a.*", "$-2", "not one of the 1 wildcards"},
		{"a.>", "$-1", "not one of the 0 wildcards"},
		{"a.*", "$0", "not one of the 1 wildcards"},
		{"a", "b.*", "not one of the 0 wildcards"},
		{"a.>", "b", "wildcard > at the end of both"},
		{"a", "b.>", "wildcard > at the end of both"},
		{"a.*", "{{other(1)}}", "unknown function"},
		{"a.*", "x{{wildcard(1)}}", "want a whole token"},
		{"a.*", "{{left(1)}}", "want 2 arguments"},
		{"a.*", "{{partition(3,2)}}", "not one of the 1 wildcards"},
		{"a.*", "{{random(-1)}}", "not a number"},
		{"a..b", "c", "empty token"},
		{"a", "", "is empty"},
	} {
		if _, err := NewMapping(c.from, c.to); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("from %q to %q: %v, want %s", c.from, c.to, err, c.want)
		}
	}
	for to, want := range map[string]string{"$1": "not every wildcard", "$1.$1": "used twice", "$1.{{left(2,1)}}": "can be undone"} {
		m, err := NewMapping("*.*", to)
		if err == nil {
			_, err = m.Reverse()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("reverse of a mapping to %q: %v, want %s", to, err, want)
		}
	}
}

// The reverse of a mapping undoes it.
func TestReverseMapping(t *testing.T) {
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		var from, made, subject []string
		wildcards := 0
		for range 1 + random.IntN(5) {
			token := string(rune('a' + random.IntN(3)))
			subject = append(subject, token)
			if random.IntN(2) == 0 {
				token = "*"
				wildcards++
			}
			from = append(from, token)
		}
		for _, n := range random.Perm(wildcards) {
			made = append(made, "$"+string(rune('1'+n)))
		}
		made = append(made, "end")
		if random.IntN(2) == 0 {
			from, made, subject = append(from, ">"), append(made, ">"), append(subject, "x", "y")
		}
		m, err := NewMapping(strings.Join(from, "."), strings.Join(made, "."))
		if err != nil {
			t.Fatal(err)
		}
		back, err := m.Reverse()
		if err != nil {
			t.Fatal(err)
		}
		want := strings.Join(subject, ".")
		if got := convert(back, convert(m, want)); got != want {
			t.Fatalf("from %q to %q and back: %q becomes %q", from, made, want, got)
		}
	}
}

func convert(m *Mapping, subject string) string {
	b, _ := m.Append(nil, []byte(subject))
	return string(b)
}

func TestMappingLimitsGrowth(t *testing.T) {
	token := strings.Repeat("x", 1000)
	for name, c := range map[string]struct {
		to, subject string
		ok          bool
	}{
		"at the limit":        {strings.Repeat("a", MaxGrowth-1) + ".$1", token, true},
		"one byte more":       {strings.Repeat("a", MaxGrowth) + ".$1", token, false},
		"a repeated wildcard": {"a" + strings.Repeat(".$1", 5000), token, false},
		"a repeated function": {"a" + strings.Repeat(".{{slicefromleft(1,1)}}", 5000), token, false},
		"a long subject":      {"a.$1", strings.Repeat("x", 2*MaxGrowth), true},
	} {
		m, err := NewMapping("*", c.to)
		if err != nil {
			t.Fatal(err)
		}
		const before = "earlier bytes do not count"
		b, ok := m.Append([]byte(before), []byte(c.subject))
		if n := len(b) - len(before); ok != c.ok || n <= MaxGrowth || n > MaxGrowth+4*len(c.subject) {
			t.Errorf("%s: got %d bytes and %v", name, n, ok)
		}
	}
}
