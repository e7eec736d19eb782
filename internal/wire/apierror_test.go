package wire

import (
	"slices"
	"testing"
)

func TestIsTemporaryAPIError(t *testing.T) {
	for _, tc := range []struct {
		status      int
		description string
		want        []int
	}{
		{400, "", []int{10004, 10008, 10118, 10119, 10158, 10163}},
		{503, "maximum messages exceeded", []int{0, 10004, 10008, 10118, 10119, 10158, 10163}},
		{503, "store is closed", []int{0, 10004, 10008, 10077, 10118, 10119, 10158, 10163}},
	} {
		var got []int
		for code := range 1 << 16 {
			if IsTemporaryAPIError(tc.status, code, tc.description) {
				got = append(got, code)
			}
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%d %q: the temporary codes are %v, want %v", tc.status, tc.description, got, tc.want)
		}
	}
}
