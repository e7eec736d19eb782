package jetstream

import "testing"

func TestOutputDropsInvalidSubjects(t *testing.T) {
	dropped := 0
	out := output{dropped: func([]byte, string) { dropped++ }}
	invalid := []string{"", "a b", "a\tb", "a\r\nPING"}
	for _, s := range invalid {
		out.message([]byte("inbox"), []byte(s), nil, nil, nil)
		out.message([]byte(s), []byte("a"), nil, nil, nil)
	}
	if len(out.b) > 0 || dropped != 2*len(invalid) {
		t.Errorf("%d messages were dropped, and the output is %q", dropped, out.b)
	}
}
