// Package humantime formats durations for people.
package humantime

import (
	"strconv"
	"time"
)

// Text returns d as text: "380 ms" below a second, "1.84 s" below two minutes, and "2h11m15s" from there on.
func Text(d time.Duration) string {
	switch {
	case d < time.Second:
		return strconv.FormatInt(d.Milliseconds(), 10) + " ms"
	case d < 2*time.Minute:
		return strconv.FormatFloat(d.Seconds(), 'f', 2, 64) + " s"
	}
	return d.Round(time.Second).String()
}

// Seconds returns d with three decimals, such as "1.800s". It is for columns in which times are compared.
func Seconds(d time.Duration) string { return strconv.FormatFloat(d.Seconds(), 'f', 3, 64) + "s" }
