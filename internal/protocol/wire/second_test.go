package wire

import "testing"

func FuzzMarkSecond(f *testing.F) {
	for _, field := range []string{"", "billing", "a (second to none)", "a "} {
		f.Add(field)
	}
	f.Fuzz(func(t *testing.T, field string) {
		CutSecond(field) // must not panic
		got, first := CutSecond(MarkSecond(field, ConnID{ServerID: "NABCDEFGHIJKL", ClientID: 7}))
		if got != field || first != "NABCDEFGHI:7" {
			t.Errorf("got %q and %q", got, first)
		}
	})
}
