package bench

import (
	"fmt"
	"math"
)

// roundValue rounds a measured value to four digits, but keeps all digits before the decimal point.
func roundValue(v float64) float64 {
	if v == 0 || math.IsInf(v, 0) {
		return v
	}
	scale := math.Pow10(max(3-int(math.Floor(math.Log10(math.Abs(v)))), 0))
	return math.Round(v*scale) / scale
}

// short formats a value with three significant digits, but keeps all digits before the decimal point.
func short(v float64) string {
	decimals := 0
	if v != 0 {
		decimals = max(2-int(math.Floor(math.Log10(math.Abs(v)))), 0)
	}
	return fmt.Sprintf("%.*f", min(decimals, 3), v)
}
