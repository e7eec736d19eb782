package units

import (
	"math"
	"testing"
)

func TestCount(t *testing.T) {
	for n, want := range []string{"0 bytes", "1 byte", "2 bytes"} {
		if got := Count(n, "byte"); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestScale(t *testing.T) {
	for _, tc := range []struct {
		n    int64
		unit string
		want int64
		err  error
	}{
		{math.MinInt64, "", math.MinInt64, nil},
		{2, "K", 2000, nil},
		{2, "kb", 2048, nil},
		{-2, "Mi", -2 << 20, nil},
		{7, "EiB", 7 << 60, nil},
		{8, "EB", math.MaxInt64, ErrRange},
		{-8, "EB", math.MinInt64, ErrRange},
		{1, "b", 0, ErrUnit},
		{1, "kbb", 0, ErrUnit},
	} {
		if got, err := Scale(tc.n, tc.unit); got != tc.want || err != tc.err {
			t.Errorf("%d%s: %d (error %v), want %d (error %v)", tc.n, tc.unit, got, err, tc.want, tc.err)
		}
	}
}
