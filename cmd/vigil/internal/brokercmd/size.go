package brokercmd

import (
	"errors"
	"math"
	"strconv"
	"strings"

	"vigil/internal/base/units"
)

// maxSize is the largest size that a flag accepts, in bytes. It is small enough to add up several
// sizes without an overflow.
const maxSize = min(1<<50, math.MaxInt)

// errInvalidSize is the error for a text that is not a size.
var errInvalidSize = errors.New("invalid size")

// parseSize parses a size such as 512K or 64MB; without a unit it is in bytes. K is 1000, and KB 1024. If the value
// does not fit into an int, parseSize returns the largest or smallest int.
func parseSize(text string) (int, error) {
	number := strings.TrimRight(text, "kKmMgGbBiI")
	n, err := parseNumber(number)
	if err != nil {
		return 0, errInvalidSize
	}
	size, err := units.Scale(int64(n), text[len(number):])
	if errors.Is(err, units.ErrUnit) {
		return 0, errInvalidSize
	}
	return int(min(max(size, math.MinInt), math.MaxInt)), nil
}

// parseNumber is strconv.Atoi, except that it returns the largest or smallest int if the value does
// not fit.
func parseNumber(text string) (int, error) {
	n, err := strconv.Atoi(text)
	if errors.Is(err, strconv.ErrRange) {
		// Atoi also reports ErrRange for a long number with letters after it. text[0] is a digit or a sign.
		if strings.Trim(text[1:], "0123456789") != "" {
			return 0, strconv.ErrSyntax
		}
		return n, nil
	}
	return n, err
}

// formatSize formats n for parseSize, with the largest unit that needs no fraction: 2048 is 2KB, and 2049
// is 2049.
func formatSize(n int) string {
	size := 1 << 30
	for _, unit := range [...]string{"GB", "MB", "KB"} {
		if n != 0 && n%size == 0 {
			return strconv.Itoa(n/size) + unit
		}
		size /= 1024
	}
	return strconv.Itoa(n)
}
