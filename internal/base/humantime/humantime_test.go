package humantime

import (
	"testing"
	"time"
)

func TestText(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0 ms", 380 * time.Millisecond: "380 ms", 1840 * time.Millisecond: "1.84 s", 119 * time.Second: "119.00 s",
		2*time.Hour + 11*time.Minute + 15*time.Second: "2h11m15s",
	} {
		if got := Text(d); got != want {
			t.Errorf("%v is %q, want %q", d, got, want)
		}
	}
}

func TestSeconds(t *testing.T) {
	if got := Seconds(1800 * time.Millisecond); got != "1.800s" {
		t.Error(got)
	}
}
