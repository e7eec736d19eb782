package output

import "testing"

func TestOutputDropsInvalidSubjects(t *testing.T) {
	dropped := 0
	out := Buffer{Dropped: func([]byte, string) { dropped++ }}
	invalid := []string{"", "a b", "a\tb", "a\r\nPING"}
	for _, s := range invalid {
		out.Message([]byte("inbox"), []byte(s), nil, nil, nil)
		out.Message([]byte(s), []byte("a"), nil, nil, nil)
	}
	if len(out.Data) > 0 || dropped != 2*len(invalid) {
		t.Errorf("%d messages were dropped, and the output is %q", dropped, out.Data)
	}
}
