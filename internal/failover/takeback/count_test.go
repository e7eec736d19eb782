package takeback

import "testing"

func TestUnsentOfEachKernel(t *testing.T) {
	const step = 65535 + 2
	for name, tc := range map[string]struct {
		counts
		writtenSince, want int64
		isRefused          bool
	}{
		"Linux":                            {counts: counts{900, 900 + step, 900 + 2*step}, want: 900},
		"an acknowledgement in between":    {counts: counts{900, 200 + step, 200 + 2*step}, want: 200},
		"a write in between":               {counts: counts{900, 950 + step, 950 + 2*step}, writtenSince: 50, want: 950},
		"the largest window":               {counts: counts{900, 900 + 1<<30, 900 - 1<<31}, want: 900},
		"a kernel that forgets the window": {counts: counts{900, 200 + step, 200 + step + 2}, writtenSince: 1 << 20, isRefused: true},
		"a kernel that clears the count":   {counts: counts{900, 0, 0}, isRefused: true},
		"a kernel with random numbers":     {counts: counts{900, 123456, 200000}, isRefused: true},
		"a kernel with growing steps":      {counts: counts{900, 900 + step, 900 + 3*step}, isRefused: true},
	} {
		got, err := tc.unsent(tc.writtenSince)
		if got != tc.want || (err != nil) != tc.isRefused {
			t.Errorf("%s: %d unsent bytes, error %v; want %d", name, got, err, tc.want)
		}
	}
}
