// Package units has numbers with their units, as people write and read them: "8KB", "3 messages".
package units

//vigil:pure

import (
	"errors"
	"fmt"
	"math"
	"strings"
)

// Count returns n with a noun in the singular or plural: "1 probe", "3 probes".
func Count[N int | int64 | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Errors of Scale.
var (
	ErrUnit  = errors.New("want a unit such as K, KB or KIB")
	ErrRange = errors.New("the number is too large")
)

// Scale multiplies n by a unit of nats-server's configuration: K, M, G, T, P or E, in upper or lower case. K is 1000; KB,
// KI and KIB are 1024. An empty unit is 1. With ErrRange, the result is the largest or smallest int64.
func Scale(n int64, unit string) (int64, error) {
	if unit == "" {
		return n, nil
	}
	unit = strings.ToLower(unit)
	power := strings.IndexByte("kmgtpe", unit[0]) + 1
	var base int64
	switch unit[1:] {
	case "":
		base = 1000
	case "b", "i", "ib":
		base = 1024
	}
	if power == 0 || base == 0 {
		return 0, ErrUnit
	}
	for range power {
		switch limit := math.MaxInt64 / base; {
		case n > limit:
			return math.MaxInt64, ErrRange
		case n < -limit:
			return math.MinInt64, ErrRange
		}
		n *= base
	}
	return n, nil
}
