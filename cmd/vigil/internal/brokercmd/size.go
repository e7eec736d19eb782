package brokercmd

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

// maxSize is the largest size that a flag accepts, in bytes. It is small enough to add up several
// sizes without an overflow.
const maxSize = min(1<<50, math.MaxInt)

// sizeUnits are the units of nats-server's configuration, in lower case: k is 1000, kb 1024.
var sizeUnits = map[string]int{
	"":  1,
	"k": 1000, "kb": 1 << 10, "ki": 1 << 10, "kib": 1 << 10,
	"m": 1000_000, "mb": 1 << 20, "mi": 1 << 20, "mib": 1 << 20,
	"g": 1000_000_000, "gb": 1 << 30, "gi": 1 << 30, "gib": 1 << 30,
}

// errInvalidSize is the error for a text that is not a size.
var errInvalidSize = errors.New("invalid size")

// parseSize parses a size such as 512K or 64MB; without a unit it is in bytes. If the value does not
// fit into an int, parseSize returns the largest or smallest int.
func parseSize(text string) (int, error) {
	number := strings.TrimRight(text, "kKmMgGbBiI")
	unit, ok := sizeUnits[strings.ToLower(text[len(number):])]
	if !ok {
		return 0, errInvalidSize
	}
	n, err := parseNumber(number)
	switch {
	case err != nil:
		return 0, errInvalidSize
	case n > math.MaxInt/unit:
		return math.MaxInt, nil
	case n < math.MinInt/unit:
		return math.MinInt, nil
	}
	return n * unit, nil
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
	for _, unit := range [...]string{"GB", "MB", "KB"} {
		if size := sizeUnits[strings.ToLower(unit)]; n != 0 && n%size == 0 {
			return strconv.Itoa(n/size) + unit
		}
	}
	return strconv.Itoa(n)
}
