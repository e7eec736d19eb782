package clock

import (
	"math"
	"testing"
	"time"
)

func TestTimesDoNotOverflow(t *testing.T) {
	c := Clock{Now: 1000, Offset: -300}
	for name, test := range map[string]struct{ got, want int64 }{
		"a duration":           {c.In(5), 1005},
		"the longest duration": {c.In(math.MaxInt64), math.MaxInt64},
		"the wall clock":       {c.Wall(), 700},
		"no time":              {c.ToWall(0), 0},
		"back to monotonic":    {c.ToMonotonic(700), 1000},
		"never":                {c.ToMonotonic(math.MaxInt64), math.MaxInt64},
		"nearly never":         {c.ToMonotonic(math.MaxInt64 - 1), math.MaxInt64},
		"before 1970":          {Nanoseconds(time.Time{}), 0},
		"after 2262":           {Nanoseconds(time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)), math.MaxInt64},
	} {
		if test.got != test.want {
			t.Errorf("%s: %d, want %d", name, test.got, test.want)
		}
	}
}
