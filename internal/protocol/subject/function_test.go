package subject

import "testing"

// The results are those of nats-server. The tests of broker/jetstream compare random cases with it.
func TestMappingFunctions(t *testing.T) {
	for to, want := range map[string]string{
		"{{left(1,2)}}.{{Right(1, 2)}}":  "ab.de",
		"{{left(1,5)}}.{{right(1,0)}}":   "abcde.abcde",
		"{{splitFromLeft(1,2)}}":         "ab.cde",
		"{{splitfromright(1,2)}}":        "abc.de",
		"{{sliceFromLeft(1,2)}}":         "ab.cd.e",
		"{{ SliceFromRight(1,2) }}.x":    "a.bc.de.x",
		"{{split(2,-)}}":                 "x.y",
		"{{partition(0)}}.{{random(1)}}": "0.0",
	} {
		m, err := NewTransform("*.*", to)
		if err != nil {
			t.Fatal(err)
		}
		b, subject := make([]byte, 0, 100), []byte("abcde.-x--y-")
		if allocs := testing.AllocsPerRun(100, func() { b, _ = m.Append(b[:0], subject) }); allocs > 0 {
			t.Errorf("%s: %v allocations", to, allocs)
		}
		if got := string(b); got != want || !Match(m.Pattern(), got) {
			t.Errorf("%s: %q, want %q, which matches %q", to, got, want, m.Pattern())
		}
	}
}

// A mapping converts a valid subject to a valid subject that matches its pattern.
func FuzzMapping(f *testing.F) {
	for _, to := range []string{"$1.>", "{{partition(3,1,2)}}.>", "{{split(1,)}}.>", "{{slicefromright(2,1)}}.>", "{{(}}"} {
		f.Add(to, "one.two.three")
	}
	f.Fuzz(func(t *testing.T, to, subject string) {
		m, err := NewTransform("*.*.>", to)
		if err != nil || CheckPattern(subject) != nil || !m.Matches([]byte(subject)) {
			return
		}
		if got, ok := m.Append(nil, []byte(subject)); ok && !Match(m.Pattern(), got) {
			t.Errorf("%q becomes %q, which does not match %q", subject, got, m.Pattern())
		}
	})
}
